// Package pglocal keeps the state of a PostgreSQL session local to the helper that has made it.
//
// A helper would have a separate transaction or connection without gavel, but shares the session of
// its branch. The server would keep its SET LOCAL and its temporary tables until the end of the
// branch. So this package finds the effects of the texts, gives each statement the settings of its
// own helper, and cleans up after an inner transaction. clients/DESIGN.md has the
// algorithms.
//
// A branch of the Go SDK sets its idle timeout with BEGIN. The values that this package restores
// therefore include that limit.
package pglocal

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgopening"
)

// values has the values of settings by their names.
type values map[string]string

// Settings follows the settings of one branch. It belongs to the goroutine that holds the
// connection. It sends nothing until a helper may make an assignment.
type Settings struct {
	// Opening is that of the same branch.
	Opening *pgopening.Opening

	// base has the values outside of helpers. Only these names are tracked. current has the values
	// at the server, if they are known. latest has the last value that was set.
	base, current, latest values
	// isStale is true if a rollback has changed the values at the server.
	isStale bool
	// outerHistory has the assignments of the outer transaction.
	outerHistory history
	// setters has the identity that has last set each name, and so may set it again.
	setters map[string]identity
	loans   []*Loan
	// unread is the last text, if its values were not read yet. Its rows may still be open.
	unread *Change
}

// identity has the values of session_authorization and role.
type identity struct{ user, role string }

func (v values) identity() identity { return identity{v[userName], v[roleName]} }

func isIdentity(name string) bool { return name == userName || name == roleName }

// Change describes what the texts of one message may do to the settings.
type Change struct {
	Sender Sender
	// CanQuery is false if no query may be sent before the texts.
	CanQuery bool

	assignments []Assignment
	// watched has the names that the texts may assign without showing it, and hiddenScope the scope
	// of such an assignment. before has the earlier values of the names that are not tracked.
	watched     []string
	hiddenScope scope
	before      values
}

// Add adds a text. sets is true if the text has the effect Sets.
func (c *Change) Add(catalog *Catalog, text string, parameters []any, sets bool) {
	var assignments []Assignment
	if MaySet(text) {
		assignments = FindAssignments(text, parameters)
	}
	c.assignments = append(c.assignments, assignments...)
	isHidden := func(a Assignment) bool { return a.name == "" }
	isResetAll := slices.Contains(assignments, Assignment{session, allNames}) && c.CanQuery
	if !sets && !isResetAll && !slices.ContainsFunc(assignments, isHidden) {
		return
	}
	if c.hiddenScope != local {
		c.hiddenScope = session
	}
	if sets || slices.Contains(assignments, Assignment{local, ""}) {
		c.hiddenScope = local
	}
	if c.Sender.Loan != nil {
		c.watched = append(c.watched, catalog.listWatched(listSources(text, parameters))...)
	}
}

// HasLastingAssignment reports whether the texts have a session-wide assignment.
func (c *Change) HasLastingAssignment() bool {
	return slices.ContainsFunc(c.assignments, func(a Assignment) bool { return a.scope == session })
}

// HasAssignment reports whether the texts show an assignment other than a rollback.
func (c *Change) HasAssignment() bool {
	return slices.ContainsFunc(c.assignments, func(a Assignment) bool {
		return a.scope != rollback
	})
}

// IsTracking reports whether a helper has made an assignment, or may have made one.
func (s *Settings) IsTracking() bool { return len(s.base) > 0 || s.unread != nil }

// Before gives the session the values of the sender. It must follow [Settings.Read]. After an
// error, the texts must not be sent.
func (s *Settings) Before(ctx context.Context, conn *pgconn.PgConn, c *Change) error {
	if conn.TxStatus() != 'T' {
		return nil
	}
	err := s.switchTo(ctx, conn, s.listExpected(c.Sender), c.CanQuery)
	if err != nil || c.Sender.Loan == nil {
		return err
	}
	if c.Sender.Tx != nil {
		c.Sender.Tx.identity = s.current.identity()
	}
	if err := s.trackAssigned(ctx, conn, c); err != nil {
		return err
	}
	c.before, err = s.readWatched(ctx, conn, slices.DeleteFunc(c.watched, s.isTracked), c.CanQuery)
	return err
}

// After records that the texts of [Settings.Before] have succeeded.
func (s *Settings) After(c *Change) {
	if (len(c.assignments) > 0 || c.hiddenScope != "") && len(s.base)+len(c.before) > 0 {
		s.unread = c
	}
}

// Read reads the values that the last text or rollback has changed.
func (s *Settings) Read(ctx context.Context, conn *pgconn.PgConn) error {
	if conn.TxStatus() != 'T' {
		s.unread = nil // Only ROLLBACK TO can follow, and then all values are read.
		return nil
	}
	if s.isStale {
		read, err := s.readValues(ctx, conn, slices.Sorted(maps.Keys(s.base)))
		if err != nil {
			return err
		}
		s.isStale = false
		clear(s.current)
		maps.Copy(s.current, read)
	}
	if s.unread == nil {
		return nil
	}
	return s.readAssigned(ctx, conn, s.unread)
}

// UseLatest gives the session the last value that was set for each name. Deferred triggers need
// them: a check under row security would otherwise pass on no rows.
func (s *Settings) UseLatest(ctx context.Context, conn *pgconn.PgConn) error {
	if err := s.Read(ctx, conn); err != nil || conn.TxStatus() != 'T' {
		return err
	}
	return s.switchTo(ctx, conn, s.latest, s.Opening.HasSnapshot())
}

func (s *Settings) isTracked(name string) bool {
	_, ok := s.base[name]
	return ok
}

// switchTo writes the values that differ, in one message.
func (s *Settings) switchTo(
	ctx context.Context, conn *pgconn.PgConn, wanted values, canQuery bool,
) error {
	if maps.Equal(s.current, wanted) {
		return nil
	}
	next := values{}
	maps.Copy(next, s.current)
	var statements []string
	write := func(name, value string) {
		if known, ok := next[name]; ok && known == value {
			return
		}
		next[name] = value
		switch {
		case value != "" || !strings.Contains(name, "."):
			statements = append(statements, formatWrite(name, value))
		case canQuery: // An extension may have defined the name, and may refuse an empty value.
			statements = append(statements, bindLiteral(resetSetting, name))
		default:
			statements = append(statements, formatStatement(defineSetting, name, ""))
			delete(next, name) // The default may not be empty, so the next query repeats the write.
		}
		if name == userName {
			delete(next, roleName)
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

// hasEmptyPart reports whether a name would be a syntax error, which no savepoint of the same
// message can undo.
func hasEmptyPart(name string) bool { return slices.Contains(strings.Split(name, "."), "") }

// trackAssigned reads the names that a helper is the first to set.
func (s *Settings) trackAssigned(ctx context.Context, conn *pgconn.PgConn, c *Change) error {
	var names []string
	for _, a := range c.assignments {
		if a.name != allNames && !hasEmptyPart(a.name) {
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
	s.track(read)
	// With an entry in own, no rollback can move a local value into the loan.
	expected := s.listExpected(c.Sender)
	for _, a := range c.assignments {
		if a.scope == local && c.Sender.Tx != nil && s.isTracked(a.name) {
			c.Sender.Tx.own[a.name] = expected[a.name]
		}
	}
	return nil
}

// track starts to follow names that no helper has set so far.
func (s *Settings) track(read values) {
	if s.base == nil {
		s.base, s.current, s.latest, s.setters = values{}, values{}, values{}, map[string]identity{}
	}
	maps.Copy(s.current, read)
	for name, value := range read {
		s.base[name], s.latest[name], s.setters[name] = value, value, s.current.identity()
	}
}

// readAssigned reads the values that texts have changed, and records them for their sender.
func (s *Settings) readAssigned(ctx context.Context, conn *pgconn.PgConn, c *Change) error {
	hidden, err := s.readHidden(ctx, conn, c)
	if err != nil {
		return err
	}
	scopes := map[string]scope{}
	for _, a := range c.assignments {
		for _, name := range s.listNames(a) {
			scopes[name] = a.scope
		}
	}
	read, err := s.readValues(ctx, conn, slices.Sorted(maps.Keys(scopes)))
	if err != nil {
		return err
	}
	s.unread = nil
	for name, value := range hidden {
		if _, isShown := scopes[name]; !isShown {
			s.setters[name] = s.current.identity()
			s.record(c.Sender, c.hiddenScope, name, value)
		}
	}
	for _, a := range c.assignments {
		for _, name := range s.listNames(a) {
			if a.scope != rollback {
				s.setters[name] = s.current.identity()
			}
			delete(s.current, name)
			delete(hidden, name)
			if value, ok := read[name]; ok {
				s.current[name] = value
			}
		}
	}
	maps.Copy(s.current, hidden)
	for name, value := range read {
		s.record(c.Sender, scopes[name], name, value)
	}
	return nil
}

// readHidden returns the watched and tracked values that texts have changed, and tracks them.
func (s *Settings) readHidden(ctx context.Context, conn *pgconn.PgConn, c *Change) (values, error) {
	if c.hiddenScope == "" {
		return nil, nil
	}
	before := values{}
	maps.Copy(before, c.before)
	maps.Copy(before, s.current)
	// A text that hides an assignment has taken the snapshot.
	changed, err := s.readWatched(ctx, conn, slices.Sorted(maps.Keys(before)), true)
	maps.DeleteFunc(changed, func(name, value string) bool { return value == before[name] })
	if len(changed) > 0 {
		maps.DeleteFunc(before, func(name, _ string) bool {
			_, isChanged := changed[name]
			return s.isTracked(name) || !isChanged && !isIdentity(name)
		})
		s.track(before)
	}
	return changed, err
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
