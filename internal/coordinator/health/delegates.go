package health

import (
	"slices"
	"time"

	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/txn"
)

// maxDelegateWait is shorter than WarnAge, because the coordinator cannot end this wait with a
// timeout.
const maxDelegateWait = 5 * time.Second

// checkLostMarkers reports the hazards that one command ends, and returns how many it has found.
func (e *evaluation) checkLostMarkers() (count int) {
	for _, r := range e.Resources {
		i := Incident{Alert: HeuristicOutcome, State: Critical, Resources: []string{r.Name}}
		var age time.Duration
		for _, t := range e.Transactions {
			if t.LacksMarker && t.Delegate == r.Name {
				i.addTransaction(t)
				count, age = count+1, max(age, t.Age)
			}
		}
		if i.Transaction != "" {
			i.Command = shell.AbortAfterFailover(r.Name)
			e.addIncident(i, age, "After a failover, the delegate "+r.Name+" has no marker for "+
				"some transactions", "their rows stay locked until you confirm the rollback")
		}
	}
	return count
}

// isDelegateOverdue reports whether t has waited too long for the marker that decides it.
func isDelegateOverdue(t txn.Result, waited time.Duration) bool {
	return t.Delegate != "" && waited >= maxDelegateWait &&
		(t.State == txn.StatePreparing || t.State == txn.StateInDoubt)
}

// checkDelegateWaits reports the transactions that wait for a delegate, also if another incident
// explains the wait: the rows are locked at databases that work.
func (e *evaluation) checkDelegateWaits() {
	for _, r := range e.Resources {
		i := Incident{Alert: InDoubtOld, State: Warning}
		var age time.Duration
		for _, t := range e.Transactions {
			at, waited := e.measureWait(t)
			if t.Delegate != r.Name || !isDelegateOverdue(t, waited) {
				continue
			}
			i.addTransaction(t)
			age = max(age, waited)
			for _, name := range slices.Concat(at, []string{r.Name}) {
				i.addResource(name)
			}
			if waited >= CriticalAge && e.findBlocker(t) == nil {
				i.State = Critical
			}
		}
		if i.Transaction != "" {
			e.addIncident(i, age, "Transactions wait for their delegate "+r.Name,
				dataSafe+", but their rows at the other databases stay locked")
		}
	}
}
