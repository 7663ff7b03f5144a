package tx

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/wire/diagnosis"
	"github.com/gavel-tx/gavel/txn"
)

func showCommand(io ui.IO, o *options) *cobra.Command {
	return &cobra.Command{
		Use:   "show ID",
		Short: "Show one transaction: its steps, why it waits, what to do",
		Long: `Show a transaction's branches, the time of each step, what it is waiting for, and
what to do. For a heuristic outcome, the output includes each database's transaction number. For
PostgreSQL, it also includes a query that finds the committed rows.

Exit codes: 0 committed, 6 rolled back, 5 unknown or not decided yet, 1 not found or manual
action required.

` + idHelp,
		Example: `  gavel tx show 01a2048d-9cda-8b9f-8000-000000000007
  gavel tx show 01a2048d-9cda-8b9f-8000-000000000007 -o json`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := o.findID(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return o.call(cmd.Context(), func(ctx context.Context, c *remote.Client) error {
				r, err := c.Details(ctx, id)
				if err != nil {
					return err
				}
				return o.writeDetails(io, r)
			})
		},
	}
}

func (o *options) writeDetails(io ui.IO, r txn.Details) error {
	if o.format == ui.JSON {
		answer := diagnosis.Encode(r)
		if err := ui.WriteProto(io.Out, answer); err != nil {
			return err
		}
	} else {
		printWrapped(io, func(io ui.IO) { printDetails(io, r) })
	}
	return exit.Silent(exit.ForOutcome(r.Outcome))
}

// printDetails prints one transaction: what is known, then why, what it means for the data,
// and what to do.
func printDetails(io ui.IO, r txn.Details) {
	title := r.ID.String()
	if r.Label != "" {
		title = r.Label + "  " + title
	}
	fmt.Fprintf(io.Out, "%s\n  state    %s\n  outcome  %s\n", title, r.State, r.Outcome)
	if r.Plan != txn.PlanUnset {
		fmt.Fprintf(io.Out, "  plan     %s\n", r.Plan)
	}
	if r.Principal != "" {
		fmt.Fprintf(io.Out, "  client   %s\n", r.Principal)
	}
	if r.ClientAddress != "" {
		fmt.Fprintf(io.Out, "  address  %s\n", ui.SanitizeLine(r.ClientAddress))
	}
	if r.GroupSize > 0 {
		fmt.Fprintf(io.Out, "  members  %d\n", r.GroupSize)
	}
	if word := "age "; r.Age > 0 {
		if r.State == txn.StateCommitted || r.State == txn.StateRolledBack {
			word = "took"
		}
		age := formatAge(r.Age)
		if r.Recovered {
			age += " since recovery"
		}
		fmt.Fprintf(io.Out, "  %s     %s\n", word, age)
	}
	if !r.Deadline.IsZero() {
		fmt.Fprintf(io.Out, "  deadline %s\n", formatDeadline(r))
	}
	if r.TraceID != "" {
		fmt.Fprintf(io.Out, "  trace    %s\n", r.TraceID)
	}
	if len(r.Branches) > 0 {
		rows := make([][]string, len(r.Branches))
		for i, b := range r.Branches {
			rows[i] = []string{b.Resource, b.State.String(), fmt.Sprint(b.Attempts),
				b.Name.String()}
		}
		ui.WriteTable(io.Out, []string{"resource", "branch", "attempts", "prepared name"}, rows)
	}
	drawTimeline(io.Out, r)
	d := diagnosis.OfDetails(r)
	d.Do = io.Suggest.InText(d.Do)
	for _, line := range [][2]string{{"why", d.Why}, {"data", d.Data}, {"do", d.Do}} {
		if line[1] != "" {
			fmt.Fprintf(io.Out, "%-5s %s\n", line[0], strings.ReplaceAll(line[1], "\n",
				"\n      "))
		}
	}
	printWaiting(io.Out, r.Waiting)
	printFacts(io.Out, diagnosis.FactsOf(r))
}

// formatDeadline adds the remaining time by the coordinator's clock, which may differ from ours.
func formatDeadline(r txn.Details) string {
	text := formatMoment(r.Deadline)
	if left := r.Deadline.Sub(r.Begun) - r.Age; left > 0 {
		text += ", in " + formatAge(left)
	}
	return text
}
