package postgres

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// SetUp stores the options with which a new session's branch begins. It fails if the program's
// version of pgx is not supported.
func (s *Session) SetUp(o pgbranch.BeginOptions, fences *Fences) error {
	s.beginOpts, s.fences = o, fences
	s.Watch.Idle, s.Watch.Tag, s.Watch.CanQuery = o.IdleTimeout, s.Opening.Tag, s.Opening.IsOver
	s.Settings.Opening = &s.Opening
	return errUnsupportedPgx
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

// prepareEnd must succeed before the branch commits or is prepared.
func (s *Session) prepareEnd(ctx context.Context) error {
	if err := s.useLatestSettings(ctx); err != nil {
		return err
	}
	return s.runOpening(func(pg *pgconn.PgConn) error { return s.Opening.CheckFence(ctx, pg) })
}

// useLatestSettings must precede the deferred triggers. Its error is permanent.
func (s *Session) useLatestSettings(ctx context.Context) error {
	if s.openingErr == nil && s.Settings.IsTracking() {
		s.openingErr = s.Use(func(pg *pgconn.PgConn) error { return s.Settings.UseLatest(ctx, pg) })
	}
	return s.openingErr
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
