package diagnosis

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

// heuristic explains a transaction of which a branch ended against the decision: what was found,
// which databases have its changes, and how to repair that.
func heuristic(r txn.Result) (why, data, do string) {
	var lines []string
	for _, b := range r.Branches {
		if against(b.State) && b.LastError != "" {
			lines = append(lines, b.Resource+": "+b.LastError)
		}
	}
	e, _ := wire.Explain(wire.ReasonHeuristic)
	why = cmp.Or(strings.Join(lines, nextLine), r.Reason, e.What)
	data = cmp.Or(strings.Join(sides(r), nextLine), e.Data)
	if r.State == txn.StateClosed {
		return why + nextLine + Closing(r.Closing), data, "Nothing: an operator has closed the " +
			"transaction."
	}
	return why, data, repair(r)
}

// Closing says who has closed a transaction, when and why.
func Closing(c txn.Closing) string {
	return fmt.Sprintf("closed by %s on %s: %s", c.Principal,
		time.Unix(0, c.Wall).UTC().Format("2006-01-02 15:04 UTC"), c.Reason)
}

// against reports whether a branch ended against the decision, or may have.
func against(s txn.BranchState) bool {
	return s == txn.BranchHeuristicCommit || s == txn.BranchHeuristicRollback ||
		s == txn.BranchHeuristicHazard
}

// sides says at which resources the changes of a transaction are, and at which they are not.
func sides(r txn.Result) []string {
	var have, lack, open, unknown []string
	for _, b := range r.Branches {
		switch b.State {
		case txn.BranchCommitted, txn.BranchHeuristicCommit:
			have = append(have, b.Resource)
		case txn.BranchRolledBack, txn.BranchHeuristicRollback:
			lack = append(lack, b.Resource)
		case txn.BranchHeuristicHazard:
			unknown = append(unknown, b.Resource)
		case txn.BranchPrepared, txn.BranchEnlisted:
			open = append(open, b.Resource)
		}
	}
	var lines []string
	for _, side := range []struct {
		names []string
		text  string
	}{
		{have, "changes are committed at "},
		{lack, "changes are missing at "},
		{unknown, "changes may or may not be committed at "},
		{open, "a branch may still be prepared, and keep its locks, at "},
	} {
		if len(side.names) > 0 {
			lines = append(lines, side.text+strings.Join(side.names, ", "))
		}
	}
	return lines
}

// repair is what an operator has to do, with what to paste for branches that are left to them.
func repair(r txn.Result) string {
	if r.LacksMarker {
		return "One command rolls back and closes all transactions that lack their marker at " +
			r.Delegate + ". Start with its dry run: " +
			shell.Join(shell.AbortAfterFailover(r.Delegate)...)
	}
	do := "Repair the data by hand: undo the changes where they are committed, or repeat them " +
		"where they are missing."
	for _, b := range r.Branches {
		if b.State == txn.BranchPrepared || b.State == txn.BranchEnlisted {
			do += nextLine + "If " + b.Name.String() + " is still prepared at " + b.Resource +
				", end it by --commit or --abort: gavel tx resolve " + r.ID.String() +
				" --abort --dry-run"
		}
	}
	return do + nextLine + "Then close the transaction: gavel tx forget " + r.ID.String() +
		" --reason TEXT"
}
