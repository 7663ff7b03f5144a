package recover

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/txn"
)

// report is the answer. Its JSON is part of the contract.
type report struct {
	Log     string `json:"log_id"`
	Running bool   `json:"coordinator_running"`
	Copy    bool   `json:"copy"`
	Applied bool   `json:"applied"`
	// Rows are what is prepared, or open, now; Done is what --apply has finished.
	Rows []branchRow `json:"branches"`
	Done []branchRow `json:"done"`
	// Unreachable are the resources that could not be asked, with the reason.
	Unreachable []string `json:"unreachable"`
	// Heuristic are transactions that need an operator, each as "ID: reason".
	Heuristic []string `json:"heuristic"`
	// Lost says what failovers have lost, until an operator acknowledges that. Each entry
	// starts with the resource's name and a colon.
	Lost []string `json:"lost,omitempty"`
	// Unlisted are resources with unfinished decisions that no --resource names.
	Unlisted []string `json:"not_named"`
	// Waits are the resources that --apply has waited for in vain, each with the reason.
	Waits []string `json:"waits_for"`

	// place is that of the log.
	place string
	// isReplacement is set if the command has worked on the branches of a replaced log.
	isReplacement bool
	// lostMarkers has the delegate of each heuristic transaction that only lacks its marker.
	lostMarkers map[txn.ID]string
}

type branchRow struct {
	Resource    string `json:"resource"`
	Transaction string `json:"transaction_id"`
	Name        string `json:"prepared_name"`
	Verdict     string `json:"verdict"`
	Label       string `json:"label"`
	Because     string `json:"because"`
	Alarming    bool   `json:"needs_a_person"`
	Age         string `json:"age,omitempty"`
	Owner       string `json:"owner,omitempty"`

	actionable bool
	// log is that of the prepared name.
	log string
}

func (o options) newReport(log txn.LogID, rows []coordinator.PlanRow, err error) report {
	r := report{Log: log.String(), Rows: []branchRow{}, Done: []branchRow{},
		Unreachable: []string{},
		Heuristic:   []string{}, Unlisted: []string{}, Waits: []string{}, place: o.place,
		isReplacement: o.rebuild || len(o.rollBack) > 0}
	for _, p := range rows {
		r.Rows = append(r.Rows, newRow(p))
	}
	r.Unreachable = append(r.Unreachable, splitErrors(err)...)
	return r
}

// splitErrors takes a joined error apart: one for each resource.
func splitErrors(err error) []string {
	if err == nil {
		return nil
	}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		var out []string
		for _, e := range joined.Unwrap() {
			out = append(out, e.Error())
		}
		return out
	}
	return []string{err.Error()}
}

func newRow(p coordinator.PlanRow) branchRow {
	r := branchRow{Resource: p.Resource, Transaction: p.Name.ID().String(), Name: p.Name.String(),
		Verdict: p.Verdict.String(), Label: p.Label.String(), Because: p.Because,
		Alarming: p.Label.Alarming(), Owner: p.Owner, actionable: isActionable(p.Verdict),
		log: p.Name.Log.String()}
	if p.Age > 0 {
		r.Age = p.Age.Round(time.Millisecond).String()
	}
	return r
}

// findUnlisted finds decisions that wait for a resource which was not named.
func (r *report) findUnlisted(state *protocol.State, refs map[string]string) {
	seen := map[protocol.RM]bool{}
	for _, d := range state.OpenDecisions() {
		for _, b := range d.Commit.Branches {
			seen[b.RM] = true
		}
	}
	for _, known := range state.Resources() {
		if _, named := refs[known.Name]; seen[known.RM] && !named {
			r.Unlisted = append(r.Unlisted, known.Name)
		}
	}
}

// hasActions reports whether recovery would do something.
func (r report) hasActions() bool {
	return len(r.Unlisted) > 0 ||
		slices.ContainsFunc(r.Rows, func(b branchRow) bool { return b.actionable })
}

// hasWorkLeft reports whether there is something to do, for recovery or for an operator.
func (r report) hasWorkLeft() bool {
	if len(r.Heuristic)+len(r.Unlisted)+len(r.Lost)+len(r.Waits) > 0 {
		return true
	}
	for _, row := range r.Rows {
		if row.actionable || row.Alarming {
			return true
		}
	}
	return false
}

// countRemaining counts branches that are still prepared.
func (r report) countRemaining() (n int) {
	for _, b := range r.Rows {
		if isRemaining(b) {
			n++
		}
	}
	return n
}

// printTable prints the branches that include selects, under a heading unless that is empty.
func (r report) printTable(io ui.IO, heading string, include func(branchRow) bool) {
	var rows [][]string
	for _, b := range r.Rows {
		if !include(b) {
			continue
		}
		because := b.Because
		if r.Copy && b.Label == protocol.Label('F').String() {
			because = "no decision in this copy; the original may have one"
		}
		rows = append(rows, []string{b.Resource, b.Name, b.Verdict, b.Label + " " + because})
	}
	if len(rows) == 0 {
		return
	}
	if heading != "" {
		fmt.Fprintln(io.Out, heading)
	}
	ui.WriteTable(io.Out, []string{"resource", "prepared name", "verdict", "because"}, rows)
}

// isRemaining reports whether a branch is left after --apply. One that has ended may be listed
// until its resource knows that the log has it.
func isRemaining(b branchRow) bool { return b.Verdict != protocol.VerdictAcknowledge.String() }

func (r report) print(io ui.IO) {
	io.Out = io.Suggest.Writer(io.Out)
	out := io.Out
	for _, b := range r.Done {
		fmt.Fprintf(out, "done       %s  %s  %s\n", b.Resource, b.Name, b.Verdict)
	}
	if r.Applied {
		r.printTable(io, "These branches are left, and keep their locks:", func(b branchRow) bool {
			return isRemaining(b) && !b.isUndecided()
		})
	} else {
		r.printTable(io, "", func(branchRow) bool { return true })
	}
	for _, name := range r.Unlisted {
		fmt.Fprintf(out, "missing    %s has unfinished decisions; add --resource %s=URL\n", name,
			name)
	}
	for _, w := range r.Waits {
		fmt.Fprintf(out, "waits for  %s\n", w)
	}
	r.printManualActions(out)
	r.printUndecided(out)
	r.printAdvice(out)
	r.printConclusion(out)
}

// printManualActions prints each heuristic transaction and each loss with its command.
func (r report) printManualActions(out io.Writer) {
	for _, name := range slices.Compact(slices.Sorted(maps.Values(r.lostMarkers))) {
		fmt.Fprintf(out, "manual action required  after a failover, the delegate %s has no marker "+
			"for some transactions\n  While the coordinator runs: %s\n", name,
			shell.Join(shell.AbortAfterFailover(name)...))
	}
	for _, h := range r.Heuristic {
		id, _, _ := strings.Cut(h, ": ")
		if parsed, err := txn.ParseID(id); err == nil && r.lostMarkers[parsed] != "" {
			continue
		}
		fmt.Fprintf(out, "manual action required  %s\n  After the repair of the data, and while "+
			"the coordinator runs: gavel tx forget %s --reason TEXT\n", ui.SanitizeLine(h), id)
	}
	for _, l := range r.Lost {
		name, _, _ := strings.Cut(l, ": ")
		fmt.Fprintf(out, "manual action required  %s\n  %s\n", ui.SanitizeLine(l),
			core.LossRepair(name))
	}
}

// printConclusion says what has happened as a whole, and what comes next.
func (r report) printConclusion(out io.Writer) {
	switch {
	case r.Applied:
		fmt.Fprintf(out, "%d finished, %s.\n", len(r.Done), r.describeRemaining())
		if len(r.Waits) > 0 {
			fmt.Fprintln(out, "The time limit ended before the rest was done. See to what the "+
				"lines above name, then run this again, or start the coordinator.")
		}
		if r.isReplacement && !r.hasWorkLeft() && len(r.Unreachable) == 0 {
			fmt.Fprintf(out, "Start the coordinators with this line in their settings file:\n"+
				"  data: %s\n", r.place)
			if logstore.InPostgres(r.place) {
				fmt.Fprintln(out, "Embedded replicas read no settings file: give them this URL "+
					"in replica.Config.Log.")
			}
		}
	case len(r.Rows) == 0 && len(r.Unreachable) == 0 && len(r.Unlisted) == 0 &&
		len(r.Heuristic)+len(r.Lost) == 0:
		fmt.Fprintln(out, "Nothing is in doubt.")
	case r.Copy && logstore.InPostgres(r.place):
		fmt.Fprintf(out, "This log has stopped, or is a copy, so --apply is refused. gavel doctor "+
			"--data %s says why, and how to go on.\n", exit.QuotePlace(r.place))
	case r.Copy:
		fmt.Fprintf(out, "This is a copy of a log, so --apply is refused. Use the original. If "+
			"that is lost, run gavel log adopt %s first.\n", exit.QuotePlace(r.place))
	case slices.ContainsFunc(r.Rows, needsOperatorFirst) && r.Running:
		fmt.Fprintln(out, "A coordinator uses this log. It does all of this automatically after "+
			"the manual actions above.")
	case slices.ContainsFunc(r.Rows, needsOperatorFirst):
		fmt.Fprintln(out, "Nothing was changed. Do the manual actions above, then run this again "+
			"with --apply.")
	case r.hasActions() && r.Running:
		fmt.Fprintln(out, "A coordinator uses this log and does all of this automatically.")
	case r.hasActions():
		fmt.Fprintln(out, "Nothing was changed. Run this again with --apply to do it.")
	default:
		fmt.Fprintln(out, "Nothing was changed. Recovery leaves these branches alone.")
	}
}

// describeRemaining names each kind of work that is left after --apply.
func (r report) describeRemaining() string {
	text := pluralize(r.countRemaining(), "branch remains", "branches remain")
	for _, kind := range []struct {
		count           int
		one, more, need string
	}{
		{len(r.Rows) - r.countRemaining(), "ended branch", "ended branches", "acknowledged"},
		{len(r.Heuristic) - len(r.lostMarkers), "transaction", "transactions", "repaired by hand"},
		{len(r.lostMarkers), "transaction", "transactions", "rolled back by an operator"},
		{len(r.Lost), "loss of commits", "losses of commits", "acknowledged"},
		{len(r.Unlisted), "resource", "resources", "added with --resource"},
		{len(r.Unreachable), "unreachable resource", "unreachable resources", "checked"},
	} {
		if kind.count > 0 && (r.hasWorkLeft() || len(r.Unreachable) > 0) {
			text += "; " + pluralize(kind.count, kind.one, kind.more) + " must be " + kind.need
		}
	}
	return text
}

// pluralize returns a number with the right form of its noun.
func pluralize(n int, one, more string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprint(n, " ", more)
}

// needsOperatorFirst reports whether a branch can only be finished when an operator has acted.
func needsOperatorFirst(b branchRow) bool { return b.Label == protocol.Label('W').String() }
