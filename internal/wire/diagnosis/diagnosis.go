// Package diagnosis explains transactions to operators: why one waits or how it ended, what that
// means for the data, and what to do.
package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

// Diagnosis explains a transaction. Its texts have one or more lines, and are empty where there is
// nothing to say.
type Diagnosis struct {
	// Why it waits, or did not commit.
	Why string
	// Data is what that means for the data.
	Data string
	// Do is what to do.
	Do string
}

// Of explains a transaction that is not simply committed.
func Of(r txn.Result) Diagnosis {
	why, data, do := diagnose(r)
	return Diagnosis{why, data, do}
}

// OfDetails is [Of], with what waits for the transaction's branches.
func OfDetails(r txn.Details) Diagnosis {
	d := Of(r.Result)
	for _, w := range r.Waiting {
		text := fmt.Sprintf("%d sessions wait for its rows at %s.", w.Total, w.Resource)
		switch {
		case w.Unknown != "":
			text = fmt.Sprintf("Which sessions wait for its rows at %s is not known: %s",
				w.Resource, w.Unknown)
		case w.Total == 1:
			text = fmt.Sprintf("1 session waits for its rows at %s.", w.Resource)
		}
		d.Data += nextLine + text
	}
	d.Data = strings.TrimPrefix(d.Data, nextLine)
	if len(r.Facts) > 0 && r.Outcome.IsHeuristic() && r.State != txn.StateClosed &&
		!r.LacksMarker {
		d.Do = "Find the committed changes with the facts about each branch." + nextLine + d.Do
	}
	return d
}

func diagnose(r txn.Result) (why, data, do string) {
	switch {
	case r.Outcome.IsHeuristic():
		return heuristic(r)
	case r.Outcome == txn.OutcomeRolledBack:
		return rolledBack(r)
	case r.Outcome == txn.OutcomeForgotten:
		e, _ := wire.Explain(string(txn.ReasonForgotten))
		return e.What, e.Data, e.Do
	case r.Outcome == txn.OutcomeCommitted && len(r.Pending()) > 0:
		return stuck(r), "The decision is durable. The branches at " +
				strings.Join(r.Pending(), ", ") + " are prepared, keep their locks, and will be " +
				"committed.",
			cmp.Or(act(r), "Start the resource if it is down; the coordinator does the rest."+
				nextLine+"If it never comes back: gavel tx resolve "+r.ID.String()+
				" --abort --dry-run")
	case r.State == txn.StateActive, r.State == txn.StatePreparing:
		return stuck(r), "The transaction is undecided. Rows that it has changed are locked.",
			cmp.Or(act(r), "Wait: its client, or its timeout, ends it. If the client hangs: "+
				"gavel tx rollback "+r.ID.String()+" --reason TEXT")
	case r.State == txn.StateInDoubt && r.Delegate != "":
		return stuck(r), "Only the delegate " + r.Delegate + " knows the outcome. The other " +
				"branches keep their locks until it answers.",
			cmp.Or(act(r), "Make sure that "+r.Delegate+" is up and accepts writes; the "+
				"coordinator does the rest.")
	case r.Outcome == txn.OutcomeUnknown:
		return stuck(r), "The transaction is undecided, or its outcome is not known here yet.",
			cmp.Or(act(r),
				"Wait: its client, its timeout, or the answers of the resources end it.")
	}
	return "", "", ""
}

// act is what to do about branches that wait for an operator. It is empty if there are none.
func act(r txn.Result) string {
	if len(blocked(r)) == 0 {
		return ""
	}
	return "Do what the lines above say; the coordinator keeps trying until it can finish the " +
		"branches."
}

// blocked are the branches that wait for an operator.
func blocked(r txn.Result) []txn.BranchStatus {
	var out []txn.BranchStatus
	for _, b := range r.Branches {
		if b.NeedsOperator {
			out = append(out, b)
		}
	}
	return out
}

func rolledBack(r txn.Result) (why, data, do string) {
	why = r.Reason
	e, ok := wire.ExplainCause(r.Cause)
	if !ok {
		return why, "none of the transaction's changes remain", ""
	}
	if why == "" {
		why = e.What
	}
	if r.Resource != "" {
		why = r.Resource + ": " + why
	}
	if r.SQLState != "" {
		why += " (SQLSTATE " + r.SQLState + ")"
	}
	var waiting []string
	for _, b := range r.Branches {
		if b.Pending() && b.LastError != "" && b.LastError != r.Reason && !b.NeedsOperator {
			waiting, why = append(waiting, b.Resource), why+nextLine+met(b)
		}
	}
	if len(waiting) > 0 {
		e.Data += nextLine + "Branches at " + strings.Join(waiting, ", ") + " may keep their " +
			"locks until the rollback reaches them."
	}
	left := blocked(r)
	if len(left) == 0 {
		return why, e.Data, e.Do
	}
	var names []string
	for _, b := range left {
		names = append(names, b.Resource)
		if !strings.HasPrefix(r.Reason, b.LastError) {
			why += nextLine + met(b)
		}
	}
	return why, "None of its changes remain. The branches at " + strings.Join(names, ", ") + " " +
		"stay prepared and keep their locks until an operator acts.", act(r) + nextLine + e.Do
}

// nextLine goes on with the text in the next line.
const nextLine = "\n"

// stuck is what each branch met last.
func stuck(r txn.Result) string {
	var lines []string
	for _, b := range r.Branches {
		if b.LastError != "" {
			lines = append(lines, met(b))
		}
	}
	if what := WaitingFor(r); len(lines) == 0 && what != "" {
		return "waiting for " + what
	}
	return strings.Join(lines, nextLine)
}

// met is what a branch met last. What an operator has to do ends with a command, to be copied.
func met(b txn.BranchStatus) string {
	if b.NeedsOperator {
		return b.Resource + ": " + b.LastError
	}
	text := fmt.Sprintf("%s: %s (attempt %d", b.Resource, b.LastError, b.Attempts)
	if b.Attempts == 0 {
		text = fmt.Sprintf("%s: %s (not tried for this transaction yet", b.Resource, b.LastError)
	}
	if b.Failing >= time.Second {
		text += ", failing for " + b.Failing.Round(time.Second).String()
	}
	if b.NextAttempt > 0 {
		text += ", next in " + b.NextAttempt.Round(100*time.Millisecond).String()
	}
	return text + ")"
}

// WaitingFor returns the first thing that keeps a transaction from its end.
func WaitingFor(r txn.Result) string {
	switch r.State {
	case txn.StateActive:
		return "the client"
	case txn.StatePreparing:
		return "votes"
	case txn.StateDeciding:
		return "the log"
	case txn.StateHeuristic:
		return "an operator: " + r.Reason
	}
	for _, b := range slices.Concat(blocked(r), r.Branches) {
		if b.LastError != "" {
			return met(b)
		}
	}
	if pending := r.Pending(); len(pending) > 0 {
		return strings.Join(pending, ", ")
	}
	return ""
}
