package recover

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/wire/diagnosis"
	"github.com/gavel-tx/gavel/txn"
)

// This file leads from the list of --restored to the rows at the other resources.

// otherBranch is a committed branch of a transaction that the restored database lacks.
type otherBranch struct {
	Resource string `json:"resource"`
	// Number is PostgreSQL's transaction number. It is zero for a delegate, because the log does
	// not have that number.
	Number uint64 `json:"transaction_number,omitempty"`
	Query  string `json:"query,omitempty"`

	name txn.Name
	kind string
	vote txn.Evidence
}

func (l *loss) addBranch(resource, kind string, b protocol.CommitBranch) {
	if !slices.Contains(l.Others, resource) {
		l.Others = append(l.Others, resource)
	}
	other := otherBranch{Resource: resource, name: txn.NameOf(l.ID, b.Branch), kind: kind,
		vote: b.Evidence}
	if kind == "postgres" {
		other.Number = b.Evidence.XID
	}
	l.Branches = append(l.Branches, other)
}

// formatBranches lists the other resources, each with the xmin of its rows if that is known.
func (l *loss) formatBranches() string {
	var words []string
	for _, b := range l.Branches {
		words = append(words, b.Resource)
		if b.Number != 0 {
			words = append(words, "(xmin "+strconv.FormatUint(uint64(uint32(b.Number)), 10)+")")
		}
	}
	return strings.Join(words, " ")
}

func addQueries(missing []loss) {
	for _, l := range missing {
		for i, b := range l.Branches {
			l.Branches[i].Query, _ = diagnosis.FindRows(b.name, b.kind, b.vote)
		}
	}
}

// printQueries prints only the first query of each resource, because a query has over 20 lines.
func printQueries(out io.Writer, missing []loss) {
	isPrinted := map[string]bool{}
	for _, l := range missing {
		for _, b := range l.Branches {
			if isPrinted[b.Resource] {
				continue
			}
			query, notes := diagnosis.FindRows(b.name, b.kind, b.vote)
			if query != "" {
				isPrinted[b.Resource] = true
				fmt.Fprintf(out, "\nTo find the changes of %s, run at %s:\n\n%s\n\n%s\n", l.ID,
					b.Resource, query, strings.Join(notes, "\n"))
			}
		}
	}
	if len(isPrinted) > 0 {
		fmt.Fprintln(out, "\n-o json has the query of each transaction. Do not run a query at a "+
			"restored database that also lacks the transaction: its number may have been reused.")
	}
}
