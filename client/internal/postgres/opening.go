package postgres

import (
	"context"
	"reflect"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

// SetUp stores the options with which a new session's branch begins.
func (s *Session) SetUp(o pgbranch.BeginOptions, fences *Fences) {
	s.beginOpts, s.fences = o, fences
	s.Watch.Idle, s.Watch.Tag = o.IdleTimeout, s.Opening.Tag
}

// Before sends any postponed setup that must precede texts, the application's next statements. The
// branch must have begun. After an error, the statements must not be sent.
func (s *Session) Before(ctx context.Context, texts ...string) error {
	if !s.Opening.IsOver() && ctx.Err() != nil {
		return ctx.Err() // Nothing is sent, so the branch can continue.
	}
	return s.runOpening(func(pg *pgconn.PgConn) error {
		return s.Opening.Before(ctx, pg, s.ResolveNames(texts...)...)
	})
}

// ResolveNames returns the SQL that pgx runs for texts. A text can be the name of a prepared
// statement. The caller holds the connection.
//
// pgx has no accessor for its prepared statements, and a query of pg_prepared_statements would take
// the snapshot. So ResolveNames reads a private field. If a version of pgx lacks that field, names
// stay unresolved, and TestSnapshotFollowsLeadingLock in pgxtx fails.
func (s *Session) ResolveNames(texts ...string) []string {
	prepared := reflect.ValueOf(s.Pgx).Elem().FieldByName("preparedStatements")
	if !prepared.IsValid() ||
		prepared.Type() != reflect.TypeFor[map[string]*pgconn.StatementDescription]() {
		return texts
	}
	resolved := slices.Clone(texts)
	for i, text := range texts {
		if d := prepared.MapIndex(reflect.ValueOf(text)); d.IsValid() {
			resolved[i] = d.Elem().FieldByName("SQL").String()
		}
	}
	return resolved
}

func (s *Session) checkFence(ctx context.Context) error {
	return s.runOpening(func(pg *pgconn.PgConn) error { return s.Opening.CheckFence(ctx, pg) })
}

// runOpening records the first error permanently, even across a rollback to a savepoint.
func (s *Session) runOpening(step func(*pgconn.PgConn) error) error {
	if s.openingErr == nil && !s.Opening.IsOver() {
		if err := s.Use(step); err != nil {
			s.openingErr = s.fences.Explain(err, s.beginOpts)
		}
	}
	return s.openingErr
}
