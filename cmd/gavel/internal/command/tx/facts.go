package tx

import (
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/internal/wire/diagnosis"
)

// printFacts prints how to find the changes of each branch. A query stands between empty lines,
// without a margin, to be copied.
func printFacts(out io.Writer, f diagnosis.Facts) {
	for _, b := range f.Branches {
		number := "not known"
		if b.Evidence.XID != 0 {
			number = strconv.FormatUint(b.Evidence.XID, 10)
		}
		fmt.Fprintf(out, "\nfacts about %s\n  changes             %s\n  transaction number  %s\n"+
			"  prepared            %s\n  end seen            %s\n", b.Resource, b.Changes(), number,
			formatMoment(b.Prepared), formatMoment(b.Ended))
		if b.Query != "" {
			fmt.Fprintf(out, "  query to run at %s:\n\n%s\n\n", b.Resource, b.Query)
		}
		printList(out, b.Notes)
	}
	if len(f.Unknown) > 0 {
		fmt.Fprintln(out, "\nnot known")
		printList(out, f.Unknown)
	}
}

// printList breaks each item between words.
func printList(out io.Writer, items []string) {
	for _, item := range items {
		line := "  -"
		for word := range strings.FieldsSeq(item) {
			if len(line)+1+len(word) > maxWidth && len(line) > len("  -") {
				fmt.Fprintln(out, line)
				line = "   "
			}
			line += " " + word
		}
		fmt.Fprintln(out, line)
	}
}
