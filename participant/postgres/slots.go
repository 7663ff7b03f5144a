package postgres

import (
	"fmt"

	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
)

func (f serverFacts) checkSlots() participant.Check {
	s, pending := f.slots, ""
	switch {
	case s.IsPending && s.IsNextKnown:
		pending = fmt.Sprintf("; restart pending: max_prepared_transactions becomes %d", s.Next)
	case s.IsPending:
		pending = "; restart pending: max_prepared_transactions has a new value, which this role " +
			"may not see"
	case s.Max == 0 && !s.IsNextKnown && !s.IsOnCommandLine && s.Provider == "":
		pending = "; a restart may be pending: this role sees that only after a reload"
	}
	fix, restart := slotsAdvice(s), ""
	if s.IsPending {
		restart = pending
	}
	switch {
	case f.isDelegateWithoutSlots():
		return check.OK("max_prepared_transactions is 0: the delegate needs no slots, but a "+
			"branch that must be prepared here fails%s", restart)
	case s.Max == 0:
		return check.Fail(fix, "max_prepared_transactions is 0: nothing can be prepared%s", pending)
	case s.IsLow(), s.IsNextKnown && s.Next < min(s.Max, s.MaxConns):
		return check.Warn(fix, "%d of %d prepared slots are in use%s", s.Used, s.Max, pending)
	case s.Max < s.MaxConns:
		return check.Warn(fix, "max_prepared_transactions (%d) is lower than max_connections "+
			"(%d): PREPARE fails when all slots are in use%s", s.Max, s.MaxConns, pending)
	}
	return check.OK("%d of %d prepared slots are in use%s", s.Used, s.Max, pending)
}

// slotsAdvice never suggests overwriting a sufficient value that only needs a restart.
func slotsAdvice(s pgserver.Slots) string {
	const restart = "restart, standbys first: they must not have less"
	set, isSQL := s.Advice()
	switch {
	case s.IsOnCommandLine:
		return set + "; then " + restart
	case s.IsPending && (!s.IsNextKnown || s.Next > s.Max && s.Next >= s.MaxConns):
		return restart + "; then check again"
	case !isSQL:
		return set + " -- unless it is set already; then " + restart
	case s.IsNextKnown:
		return set + " SELECT pg_reload_conf(); -- then " + restart
	}
	// This role cannot see a value that was set without a reload.
	return set + " SELECT pg_reload_conf(); -- then " + restart + ". If a value is set already, " +
		"keep it, and only reload and restart"
}
