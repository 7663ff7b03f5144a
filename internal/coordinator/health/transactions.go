package health

import (
	"cmp"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// checkHeuristics reports data that may be inconsistent. Each incident needs a separate operator
// action, so these incidents are never merged.
func (e *evaluation) checkHeuristics() {
	for _, r := range e.Resources {
		if r.Loss != "" {
			e.addIncident(Incident{Alert: CommitsLost, State: Critical, Resources: []string{r.Name},
				Command: e.databaseCommand("doctor"), Details: []string{r.Loss}}, unknownAge,
				"A failover of "+r.Name+" has lost committed transactions, or may have",
				"data is not safe until you have repaired it")
		}
	}
	covered := e.checkLostMarkers()
	i := Incident{Alert: HeuristicOutcome, State: Critical, Command: command("tx", "ls")}
	age, verb := unknownAge, "may disagree"
	for _, t := range e.Transactions {
		if t.State == txn.StateHeuristic && !t.LacksMarker {
			i.addTransaction(t)
			age = max(age, t.Age)
			if t.Outcome == txn.OutcomeHeuristicMixed {
				verb = "disagree"
			}
		}
	}
	// The list of transactions is limited. A failover probably explains the unlisted ones too.
	if e.Heuristic <= covered || covered > 0 && i.Transaction == "" {
		return
	}
	e.addIncident(i, age, "The databases "+verb+" about "+formatCount(e.Heuristic-covered,
		"transaction", "transactions"), "data is not safe until you have repaired it")
}

// addTransaction adds a detail line for t. The incident's command shows the first transaction.
func (i *Incident) addTransaction(t txn.Result) {
	if i.Transaction == "" {
		i.Transaction = t.ID.String()
		i.Command = command("tx", "show", i.Transaction)
	}
	i.addDetail("%s", describeTransaction(t))
}

func describeTransaction(t txn.Result) string {
	text := "Transaction " + t.ID.String()
	if t.Label != "" {
		text += " (" + t.Label + ")"
	}
	why := t.Reason
	for _, b := range t.Branches {
		if b.NeedsOperator {
			why = b.LastError
		}
	}
	if t.State == txn.StateActive {
		why = cmp.Or(why, "waits for its client")
	}
	return text + ": " + cmp.Or(why, "has not ended")
}

func (e *evaluation) checkManualAction() {
	for _, r := range e.Resources {
		i := Incident{Alert: ManualAction, State: Critical, Resources: []string{r.Name},
			Command: command("tx", "ls")}
		count, age := 0, r.Oldest
		for _, t := range e.Transactions {
			for _, b := range t.Branches {
				if b.NeedsOperator && b.Resource == r.Name && t.State != txn.StateHeuristic {
					here := t // The advice for another resource has another statement.
					here.Branches = []txn.BranchStatus{b}
					i.addTransaction(here)
					count, age = count+1, max(age, b.Failing)
				}
			}
		}
		switch {
		case count > 0:
		case r.ManualID != txn.ID{}:
			i.addTransaction(txn.Result{ID: r.ManualID, Reason: r.ManualWhy})
		case r.ManualWhy != "":
			i.addDetail("%s", r.ManualWhy)
		}
		if count = max(count, r.Manual); count == 0 {
			continue
		}
		what := formatCount(count, "branch", "branches") + " at " + r.Name +
			" cannot be finished without an operator"
		if down := e.findCause(i.Resources, ResourceDown); down != nil {
			down.addDetail("%s.", what)
			continue
		}
		e.addIncident(i, age, what,
			describeEffect(r, "no decision is lost, but rows may stay locked"))
	}
}

// describeEffect returns the effect of an incident at r. The usual effect assumes a complete log.
func describeEffect(r Resource, usual string) string {
	if r.Undecided > 0 {
		return "decisions of an adopted log may be lost, so transactions may be half committed"
	}
	return usual
}

// checkWaiting reports transactions that hold locks for too long, and old orphaned branches.
func (e *evaluation) checkWaiting() {
	i := Incident{Alert: InDoubtOld, State: Warning, Command: command("tx", "ls")}
	var age time.Duration
	var explained []string
	for _, t := range e.Transactions {
		at, waited := e.measureWait(t)
		if t.LacksMarker || isDelegateOverdue(t, waited) { // Another incident reports t.
			explained = append(explained, t.Pending()...)
			continue
		}
		if waited < WarnAge {
			continue
		}
		explained = append(explained, at...)
		if cause := e.findBlocker(t); cause != nil {
			if cause.Alert != ManualAction {
				cause.addDetail("%s", describeTransaction(t))
			}
			continue
		}
		i.addTransaction(t)
		age = max(age, waited)
		for _, name := range at {
			i.addResource(name)
		}
	}
	for _, r := range e.Resources {
		if r.InDoubt > 0 && r.Oldest >= WarnAge && !slices.Contains(explained, r.Name) &&
			e.findCause([]string{r.Name}, NoOwner, ResourceDown, ManualAction) == nil {
			i.addResource(r.Name)
			age = max(age, r.Oldest)
		}
	}
	if age >= CriticalAge {
		i.State = Critical
	}
	if len(i.Resources) > 0 {
		e.addIncident(i, age, "Branches at "+formatNames(i.Resources)+" stay unfinished",
			dataSafe+", but their rows stay locked")
	}
}

// findBlocker returns the incident that blocks a transaction, or nil. A paused resource does not
// count, because its warning must not hide that rows stay locked.
func (e *evaluation) findBlocker(t txn.Result) *Incident {
	var at []string
	for _, b := range t.Branches {
		if b.Pending() {
			at = append(at, b.Resource)
		}
	}
	if t.State == txn.StateActive { // Only its client can end it.
		return e.findCause(at, NoOwner)
	}
	return e.findCause(at, NoOwner, ResourceDown, ManualAction)
}

// measureWait returns the resources where a transaction has unfinished branches, and the longest
// wait. The wait excludes the time that the client spent on its own work.
func (e *evaluation) measureWait(t txn.Result) (at []string, waited time.Duration) {
	if t.State == txn.StateHeuristic {
		return nil, 0
	}
	for _, b := range t.Branches {
		if !b.Pending() {
			continue
		}
		age := b.Failing
		for _, r := range e.Resources {
			switch {
			case r.Name != b.Resource:
			case r.Mode == txn.ResourcePaused && t.State != txn.StateActive:
				age = max(age, t.Age) // A paused resource is not listed.
			case r.InDoubt > r.Manual:
				age = max(age, min(r.Oldest, t.Age))
			}
		}
		if age > 0 {
			at, waited = append(at, b.Resource), max(waited, age)
		}
	}
	return at, waited
}
