package ui

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/coordinator/health"
)

// WriteVerdict writes the headline, and for each incident its sentence and its command. With
// details it adds the errors. The first one is always shown for a coordinator or a resource that
// does not answer, since nothing else says why, and for a branch that needs an operator.
func WriteVerdict(io IO, r health.Report, details bool) {
	w := io.Out
	fmt.Fprintln(w, r.Headline())
	for _, i := range slices.Concat(r.Incidents, r.Advisories) {
		fmt.Fprintf(w, "%-9s %s\n", strings.ToUpper(i.State.String()), SanitizeLine(i.Text))
		shown := i.Details
		switch {
		case details, i.Alert == health.StandbyLost:
		case i.Alert == health.ResourceDown || i.Alert == health.NoOwner ||
			i.Alert == health.ManualAction:
			shown = shown[:min(1, len(shown))]
		default:
			shown = nil
		}
		for _, line := range shown {
			line = io.Suggest.InText(strings.Join(strings.Fields(line), " "))
			fmt.Fprintf(w, "     why: %s\n", SanitizeLine(line))
		}
		if len(i.Command) > 0 {
			command := io.Suggest.InCommand(ShellJoin(i.Command...))
			fmt.Fprintf(w, "     run: %s\n", SanitizeLine(command))
		}
	}
}

// FormatRates returns the rates of the verdict in one line.
func FormatRates(t health.Traffic) string {
	committed, failed, canceled := t.Rates()
	return fmt.Sprintf("%.1f/s committed, %.1f/s failed, %.1f/s rolled back by applications",
		committed, failed, canceled)
}
