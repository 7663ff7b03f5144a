// Package pglocal ends a local setting at PostgreSQL with the inner transaction that has set it.
//
// An inner transaction would be a separate transaction without gavel, but is only a savepoint of
// its branch. The server would keep its SET LOCAL until the end of the branch. So this package
// finds such assignments in the texts, and gives each statement the values of its own transaction.
// "Local settings" in docs/internals/clients.md has the algorithm.
//
// A branch of the Go SDK sets its idle timeout with BEGIN. The values that this package restores
// therefore include that limit.
package pglocal

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/adapter/pgopening"
)

// values has the values of settings by their names.
type values map[string]string

// Tx is an inner transaction. A nil *Tx stands for the outer transaction.
type Tx struct {
	own     values
	history history
}

// Settings follows the settings of one branch. It belongs to the goroutine that holds the
// connection. It sends nothing until an inner transaction makes a local assignment.
type Settings struct {
	// Opening is that of the same branch.
	Opening *pgopening.Opening

	// base has the values outside of inner transactions. Only these names are tracked. current has
	// the values at the server, if they are known. latest has the last value that was set.
	base, current, latest values
	// outerHistory has the assignments of the outer transaction.
	outerHistory history
	// setters has the identity that has last set each name, and so may set it again.
	setters map[string]identity
	// unread is the last text, if its values were not read yet. Its rows may still be open.
	unread    sentText
	hasWarned bool
}

// identity has the values of session_authorization and role.
type identity struct{ user, role string }

func (v values) identity() identity { return identity{v[userName], v[roleName]} }

func isIdentity(name string) bool { return name == userName || name == roleName }

// sentText describes a text that has succeeded.
type sentText struct {
	tx          *Tx
	assignments []Assignment
	// undoneTo is set if the text has rolled an inner transaction back.
	undoneTo *Savepoint
}

// Savepoint has the latest values at the start of an inner transaction.
type Savepoint struct{ latest values }

// IsTracking reports whether an inner transaction has made a local assignment.
func (s *Settings) IsTracking() bool { return len(s.base) > 0 }

// Before gives the session the values of tx, whose next text has the assignments. After an error,
// that text must not be sent.
func (s *Settings) Before(
	ctx context.Context, conn *pgconn.PgConn, tx *Tx, assignments []Assignment,
) error {
	if conn.TxStatus() != 'T' {
		s.unread = sentText{} // Only ROLLBACK TO can follow, and then all values are read.
		return nil
	}
	if err := s.readAssigned(ctx, conn); err != nil {
		return err
	}
	if err := s.switchTo(ctx, conn, s.listExpected(tx)); err != nil || tx == nil {
		return err
	}
	return s.trackNames(ctx, conn, tx, assignments)
}

// After records that the text of [Settings.Before] has succeeded.
func (s *Settings) After(tx *Tx, assignments []Assignment) {
	s.unread = sentText{tx: tx, assignments: assignments}
	isHidden := func(a Assignment) bool { return a.scope == local && !s.isTracked(a.name) }
	if tx != nil && !s.hasWarned && slices.ContainsFunc(assignments, isHidden) {
		s.hasWarned = true
		slog.Warn("gavel: cannot read a local setting of a Tx, so it lasts until InTx ends; " +
			"pass its name as a constant or a parameter, and let the role read the setting")
	}
}

// Save is called after the savepoint of an inner transaction was set.
func (s *Settings) Save() Savepoint { return Savepoint{maps.Clone(s.latest)} }

// NoteRollback is called after [Settings.After] for a rollback to that savepoint.
func (s *Settings) NoteRollback(to Savepoint) { s.unread.undoneTo = &to }

// UseLatest gives the session the last value that was set for each name. Deferred triggers need
// them: a check under row security would otherwise pass on no rows.
func (s *Settings) UseLatest(ctx context.Context, conn *pgconn.PgConn) error {
	if conn.TxStatus() != 'T' {
		return nil
	}
	if err := s.readAssigned(ctx, conn); err != nil {
		return err
	}
	return s.switchTo(ctx, conn, s.latest)
}

func (s *Settings) isTracked(name string) bool {
	_, ok := s.base[name]
	return ok
}

func (s *Settings) listExpected(tx *Tx) values {
	if tx == nil || len(tx.own) == 0 {
		return s.base
	}
	expected := maps.Clone(s.base)
	maps.Copy(expected, tx.own)
	return expected
}

// switchTo writes the values that differ, in one message.
func (s *Settings) switchTo(ctx context.Context, conn *pgconn.PgConn, wanted values) error {
	if maps.Equal(s.current, wanted) {
		return nil
	}
	next := maps.Clone(s.current)
	var statements []string
	write := func(name, value string) {
		if known, ok := next[name]; !ok || known != value {
			statements = append(statements, formatWrite(name, value))
			next[name] = value
			if name == userName {
				delete(next, roleName)
			}
		}
	}
	assume := func(id identity) {
		write(userName, id.user)
		write(roleName, id.role)
	}
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if known, ok := next[name]; !isIdentity(name) && (!ok || known != wanted[name]) {
			assume(s.setters[name])
			write(name, wanted[name])
		}
	}
	assume(wanted.identity())
	if _, err := send(ctx, conn, statements...); err != nil {
		return err
	}
	s.current = next
	return nil
}

// trackNames reads the names that an inner transaction is the first to set locally.
func (s *Settings) trackNames(
	ctx context.Context, conn *pgconn.PgConn, tx *Tx, assignments []Assignment,
) error {
	var names []string
	for _, a := range assignments {
		// An empty part would be a syntax error, which no savepoint of the same message can undo.
		if a.scope == local && !slices.Contains(strings.Split(a.name, "."), "") {
			names = append(names, a.name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	untracked := slices.DeleteFunc(append([]string{userName, roleName}, names...), s.isTracked)
	read, err := s.readValues(ctx, conn, untracked)
	if err != nil {
		return err
	}
	if s.base == nil {
		s.base, s.current, s.latest, s.setters = values{}, values{}, values{}, map[string]identity{}
	}
	maps.Copy(s.current, read)
	for name, value := range read {
		s.base[name], s.latest[name], s.setters[name] = value, value, s.current.identity()
	}
	if tx.own == nil {
		tx.own = values{}
	}
	// With an entry in own, no rollback can move a local value into base.
	for _, name := range names {
		if s.isTracked(name) {
			tx.own[name] = s.current[name]
		}
	}
	return nil
}

// readAssigned reads the values that the last text has changed, and records them for its sender.
func (s *Settings) readAssigned(ctx context.Context, conn *pgconn.PgConn) error {
	text, scopes := s.unread, map[string]scope{}
	for _, a := range text.assignments {
		for _, name := range s.listNames(a) {
			scopes[name] = a.scope
		}
	}
	read, err := s.readValues(ctx, conn, slices.Sorted(maps.Keys(scopes)))
	if err != nil {
		return err
	}
	s.unread = sentText{}
	for _, a := range text.assignments {
		for _, name := range s.listNames(a) {
			if a.scope != rollback {
				s.setters[name] = s.current.identity()
			}
			delete(s.current, name)
			if value, ok := read[name]; ok {
				s.current[name] = value
			}
		}
	}
	for name, value := range read {
		s.record(text.tx, scopes[name], name, value)
	}
	if text.undoneTo != nil {
		maps.Copy(s.latest, read)
		maps.Copy(s.latest, text.undoneTo.latest)
	}
	return nil
}

// listNames returns the tracked names that an assignment changes.
func (s *Settings) listNames(a Assignment) []string {
	switch {
	case s.isTracked(a.name):
		return []string{a.name}
	case a.name != allNames:
		return nil
	case a.scope == rollback:
		return slices.Collect(maps.Keys(s.base))
	}
	return slices.DeleteFunc(slices.Collect(maps.Keys(s.base)), isIdentity) // RESET ALL keeps them.
}

func (s *Settings) record(tx *Tx, scope scope, name, value string) {
	previous, owners, past := s.listExpected(tx)[name], []values{s.base}, &s.outerHistory
	if tx != nil {
		past = &tx.history
		if _, isOwn := tx.own[name]; isOwn {
			owners = []values{tx.own, s.base}
		}
	}
	switch {
	case scope == session:
		// The value stays in the Tx's own map too. A rollback may make it local again.
		past.assign(name, previous, value, append(owners, s.latest))
	case scope == local:
		past.assign(name, previous, value, []values{owners[0], s.latest})
	case value != previous:
		s.latest[name] = value
		past.undo(name, value)
		owners[0][name] = value
	}
}
