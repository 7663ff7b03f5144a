package postgres

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

// SetUp tells a new session how its branch begins.
func (s *Session) SetUp(o pgbranch.BeginOptions, fences *Fences) {
	s.begin, s.fences = o, fences
	s.Watch.Idle, s.Watch.Tag = o.IdleTimeout, s.Opening.Tag
}

// Before is called before texts of the application are sent in a branch that has begun. After an
// error they must not be sent.
func (s *Session) Before(ctx context.Context, texts ...string) error {
	if !s.Opening.IsOver() && ctx.Err() != nil {
		return ctx.Err() // Nothing is sent, so the branch can continue.
	}
	return s.runOpening(func(pg *pgconn.PgConn) error {
		return s.Opening.Before(ctx, pg, texts...)
	})
}

func (s *Session) checkFence(ctx context.Context) error {
	return s.runOpening(func(pg *pgconn.PgConn) error { return s.Opening.CheckFence(ctx, pg) })
}

// runOpening keeps the first error, so no rollback to a savepoint undoes it.
func (s *Session) runOpening(step func(*pgconn.PgConn) error) error {
	if s.openingErr == nil && !s.Opening.IsOver() {
		if err := s.Use(step); err != nil {
			s.openingErr = s.fences.Explain(err, s.begin)
		}
	}
	return s.openingErr
}
