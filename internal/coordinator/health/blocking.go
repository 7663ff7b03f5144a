package health

import (
	"slices"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// minLockWait is how long a session must have waited to open an incident. It excludes the short
// waits for a hot row, which MySQL cannot distinguish from waits for an overdue branch. MySQL
// counts whole seconds, so a short wait can appear as one second.
const minLockWait = 2 * time.Second

// Blocking describes the sessions that wait for the overdue branches of one resource.
type Blocking struct {
	// Sessions counts the waiting sessions, including those that wait for another waiting session.
	// LongestWait is the longest of their waits.
	Sessions    int
	LongestWait time.Duration
	// Transaction owns the oldest branch that blocks a session. It is zero if that is not known.
	Transaction txn.ID
	// Unknown is why the sessions could not be counted, or why they may wait for something else.
	Unknown string
}

// checkBlocking reports prepared branches that block other sessions.
func (e *evaluation) checkBlocking() {
	for _, r := range e.Resources {
		b, name := r.Blocking, []string{r.Name}
		// Sessions with a lock timeout come and go. That must not close and reopen the incident.
		isOpen := slices.ContainsFunc(e.previous, func(i Incident) bool {
			return i.Alert == SessionsBlocked && slices.Equal(i.Resources, name)
		})
		switch {
		case b.Sessions > 0 && (b.LongestWait >= minLockWait || isOpen):
			e.addBlocking(r)
		case b.Sessions == 0 && b.Unknown != "" &&
			e.findCause(name, NoOwner, ManualAction, InDoubtOld) == nil:
			e.addIncident(Incident{Alert: HealthUnknown, State: Unknown, Resources: name,
				Command: command("tx", "ls"), Details: []string{b.Unknown}}, unknownAge,
				"The lock waits at "+r.Name+" cannot be read",
				dataSafe+", but a branch in doubt may block sessions")
		}
	}
}

func (e *evaluation) addBlocking(r Resource) {
	b, verb := r.Blocking, " block "
	if b.Unknown != "" {
		verb = " may block "
	}
	what := "Prepared branches at " + r.Name + verb + formatCount(b.Sessions, "session", "sessions")
	i := Incident{Alert: SessionsBlocked, State: Critical, Resources: []string{r.Name},
		Command: command("tx", "ls")}
	t, cause := txn.Result{ID: b.Transaction}, e.findCause(i.Resources, NoOwner, ManualAction)
	for _, running := range e.Transactions {
		if running.ID == b.Transaction {
			t, cause = running, e.findBlocker(running)
		}
	}
	if cause != nil {
		cause.addDetail("%s.", what)
		return
	}
	if !t.ID.IsZero() {
		i.addTransaction(t)
	}
	if b.Unknown != "" {
		i.addDetail("%s", b.Unknown)
	}
	e.addIncident(i, b.LongestWait, what, dataSafe+", but the locks stay until the branches end")
}
