package recover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// lossReport is the answer of --restored: what the log has committed, and a database that was
// restored from a backup no longer has. Its JSON is part of the contract.
type lossReport struct {
	Resource string `json:"resource"`
	// Since is when the oldest record was written that the log still has. What committed before is
	// unknown.
	Since time.Time `json:"records_since,omitzero"`
	// Missing are transactions that the database provably does not have, in the order of their
	// decisions, and LeftOut is how many more there are.
	Missing []loss `json:"missing"`
	LeftOut int    `json:"left_out"`
	// There counts those that the database has, Prepared those that are prepared there, and Unknown
	// those of which nothing proves either, for the reasons in Because.
	There    int      `json:"there"`
	Prepared int      `json:"prepared"`
	Unknown  int      `json:"unknown"`
	Because  []string `json:"unknown_because"`
	// Gaps are the reasons why the log itself may lack transactions, which no count includes.
	Gaps []string `json:"incomplete_because"`
}

// loss is a transaction that the database does not have.
type loss struct {
	ID    txn.ID    `json:"transaction_id"`
	Label string    `json:"label,omitempty"`
	Time  time.Time `json:"committed_at,omitzero"`
	// Others are the other resources of the transaction, which have their changes.
	Others []string `json:"other_resources"`
	// Branches lead to the rows at the other resources.
	Branches []otherBranch `json:"other_branches"`
	// Closed is what an operator has written who repaired its data before.
	Closed string `json:"closed_because,omitempty"`
}

type restoredOptions struct {
	name  string
	limit int
}

func (r *restoredOptions) addFlags(fs *pflag.FlagSet) {
	fs.StringVar(&r.name, "restored", "", "list the committed transactions that are missing from "+
		"resource `NAME` after a restore from a backup")
	fs.IntVar(&r.limit, "limit", txn.DefaultListLimit, "with --restored: maximum number of "+
		"transactions to list")
}

func (r *restoredOptions) validate(apply bool, refs map[string]string) error {
	_, named := refs[r.name]
	switch {
	case r.name == "":
		return nil
	case apply:
		return exit.Usagef("Leave out --apply.", "--restored changes nothing")
	case !named:
		return exit.Usagef("Add --resource "+r.name+"=URL.",
			"--restored must name a --resource (got %q)", r.name)
	case r.limit < 1:
		return exit.Usagef("", "--limit must be at least 1 (got %d)", r.limit)
	}
	return nil
}

// compareRestored carries out --restored.
func (o options) compareRestored(
	ctx context.Context, io ui.IO, src logSource, opened []resource.Opened,
) error {
	var historian participant.Historian
	for _, r := range opened {
		if r.Name == o.restored.name {
			historian, _ = r.Manager.(participant.Historian)
		}
	}
	if historian == nil {
		return exit.Usagef("If a participant stands in front of a database, give the URL of the "+
			"database itself. For a key-value store or a service, compare the data by hand.",
			"--restored: %s cannot tell which old commits it has", o.restored.name)
	}
	for try := 1; ; try++ {
		c := newComparison(o.restored, historian)
		var gaps []string
		log, err := src.read(ctx)
		if err == nil {
			c.registered = log.identityOf(c.Resource)
			gaps, err = o.findTailGaps(ctx, src, log, opened)
		}
		if err == nil {
			err = c.scanLog(ctx, src)
		}
		if errors.Is(err, txlog.ErrMoved) && try < maxReadAttempts {
			continue
		}
		if err != nil {
			return err
		}
		if names := slices.Sorted(maps.Values(c.names)); !slices.Contains(names, c.Resource) {
			return exit.Usagef("The log has: "+strings.Join(names, ", "),
				"--restored must name a resource of the log (got %q)", c.Resource)
		}
		report := c.result()
		report.Gaps = append(report.Gaps, gaps...)
		return o.writeLossReport(io, report)
	}
}

func (o options) writeLossReport(io ui.IO, l lossReport) error {
	if o.format == ui.JSON {
		addQueries(l.Missing)
		if err := ui.WriteJSON(io.Out, l); err != nil {
			return err
		}
	} else {
		l.print(io)
	}
	if len(l.Missing)+l.Prepared+l.Unknown+len(l.Gaps) > 0 {
		return exit.Silent(exit.Failure)
	}
	return nil
}

func (l lossReport) print(io ui.IO) {
	if len(l.Missing) > 0 {
		rows := make([][]string, len(l.Missing))
		for i, m := range l.Missing {
			when, note := "-", ""
			if !m.Time.IsZero() {
				when = m.Time.Format(time.DateTime)
			}
			if m.Closed != "" {
				note = "repaired before: " + m.Closed
			}
			rows[i] = []string{m.ID.String(), m.Label, when, m.formatBranches(), note}
		}
		ui.WriteTable(io.Out, []string{"id", "name", "committed (UTC)", "changes are at", "note"},
			rows)
	}
	out := io.Out
	if l.LeftOut > 0 {
		fmt.Fprintf(out, "These are the first %d. %d more are missing; raise --limit to list "+
			"them.\n", len(l.Missing), l.LeftOut)
	}
	if lacks := len(l.Missing) + l.LeftOut; lacks == 0 && l.Unknown+len(l.Gaps) > 0 {
		fmt.Fprintf(out, "A loss at %s cannot be ruled out. It has %s that it shares with other "+
			"resources.\n", l.Resource, pluralize(l.There, "transaction", "transactions"))
	} else {
		fmt.Fprintf(out, "%s lacks %s that it shares with other resources, and has %d.\n",
			l.Resource, pluralize(lacks, "transaction", "transactions"), l.There)
	}
	if len(l.Missing) > 0 {
		fmt.Fprintf(out, "Nothing was changed. For each of them, make its change at %s again, or "+
			"undo it at the resources in the list. Keep the list: it stays the same after your "+
			"repair.\n", l.Resource)
	}
	if l.Prepared > 0 {
		fmt.Fprintf(out, "%d more are prepared there. Run this without --restored to see them. "+
			"The coordinator commits them.\n", l.Prepared)
	}
	if l.Unknown > 0 {
		fmt.Fprintf(out, "For %d more nothing proves whether it has them: %s. Compare their data "+
			"by hand.\n", l.Unknown, strings.Join(l.Because, "; "))
	}
	for _, gap := range l.Gaps {
		fmt.Fprintf(out, "Cannot tell whether other transactions are missing: %s.\n",
			ui.SanitizeLine(gap))
	}
	if len(l.Gaps) > 0 {
		fmt.Fprintln(out, "Run this on a complete log, or compare the data by hand.")
	}
	since := "The log has no record of a time."
	if !l.Since.IsZero() {
		since = "The log has its records since " + l.Since.Format(time.DateTime) + " UTC."
	}
	fmt.Fprintln(out, since, "What committed before is not compared.")
	printQueries(out, l.Missing)
}
