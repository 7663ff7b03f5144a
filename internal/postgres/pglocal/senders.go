package pglocal

import (
	"maps"
	"slices"
)

// Sender has the helpers that send a statement. The zero value is the outer transaction.
type Sender struct {
	// Tx is nil outside inner transactions. Each Tx has a Loan.
	Tx   *Tx
	Loan *Loan
}

// Tx is an inner transaction.
type Tx struct {
	own     values
	history history
	// latestAtBegin and loanAtBegin have the values to which a rollback returns.
	latestAtBegin, loanAtBegin values
	// identity has sent the last text. It is zero while no setting is tracked.
	identity identity
	// cleanup has the effects that end with the commit, and users the identity that has first had
	// each of them.
	cleanup []Effect
	users   map[Effect]identity
}

// Loan stands for a connection from the pool.
type Loan struct {
	// own has the values that are private to the loan, and initial the first value of each.
	own, initial values
	history      history
}

// keep makes a value private, unless the loan already has a private value.
func (l *Loan) keep(name, value string) {
	if _, ok := l.own[name]; !ok {
		l.own[name], l.initial[name] = value, value
	}
}

// Lend starts a loan.
func (s *Settings) Lend() *Loan {
	l := &Loan{own: values{}, initial: values{}}
	s.loans = append(s.loans, l)
	return l
}

// Return passes the session-wide values of a loan to the outer transaction. It must follow
// [Settings.Read].
func (s *Settings) Return(l *Loan) {
	s.loans = slices.DeleteFunc(s.loans, func(other *Loan) bool { return other == l })
	for name, value := range l.own {
		if value != l.initial[name] {
			for _, other := range s.loans {
				other.keep(name, s.base[name])
			}
			s.base[name] = value
		}
	}
}

// Begin starts an inner transaction. It must follow [Settings.Read].
func (s *Settings) Begin(l *Loan) *Tx {
	return &Tx{own: values{}, users: map[Effect]identity{},
		latestAtBegin: maps.Clone(s.latest), loanAtBegin: maps.Clone(l.own)}
}

// Undo discards the assignments of an inner transaction. It must follow [Settings.Read].
func (s *Settings) Undo(from Sender) {
	for name := range from.Tx.history {
		s.latest[name] = s.base[name]
		if value, ok := from.Tx.latestAtBegin[name]; ok {
			s.latest[name] = value
		}
	}
	maps.Copy(from.Loan.own, from.Loan.initial)
	maps.Copy(from.Loan.own, from.Tx.loanAtBegin)
}

// NoteRollback records that the server has returned to the savepoint of an inner transaction.
func (s *Settings) NoteRollback() { s.isStale = s.IsTracking() }

func (s *Settings) listExpected(from Sender) values {
	if from.Loan == nil {
		return s.base
	}
	expected := maps.Clone(s.base)
	maps.Copy(expected, from.Loan.own)
	if from.Tx != nil {
		maps.Copy(expected, from.Tx.own)
	}
	return expected
}

// record gives a value that a text has assigned to its sender.
func (s *Settings) record(from Sender, scope scope, name, value string) {
	previous := s.listExpected(from)[name]
	if scope == rollback && value == previous {
		return
	}
	// owners has the map that decides the sender's value, and then the maps behind it.
	owners, past := []values{s.base}, &s.outerHistory
	if from.Loan != nil {
		owners, past = []values{from.Loan.own}, &from.Loan.history
		if scope != local || from.Tx == nil {
			from.Loan.keep(name, s.base[name])
		}
	}
	if from.Tx != nil {
		past = &from.Tx.history
		if scope == local {
			from.Tx.own[name] = previous
		}
		if _, isOwn := from.Tx.own[name]; isOwn {
			owners = []values{from.Tx.own, from.Loan.own}
		}
	}
	switch scope {
	case session:
		// The value stays in the Tx's own map too. A rollback may make it local again.
		past.assign(name, previous, value, append(owners, s.latest))
	case local:
		past.assign(name, previous, value, []values{owners[0], s.latest})
	case rollback:
		s.latest[name] = value
		past.undo(name, value)
		owners[0][name] = value
	}
}
