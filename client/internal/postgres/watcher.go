package postgres

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client/internal/serializable"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// SetUpWatcher is called after SetUp and before BEGIN, if the transaction is serializable across
// databases. Through a pooler, a branch without a mark joins its watcher now. Otherwise branches
// could hold all backends while they wait for a watcher.
func (s *Session) SetUpWatcher(
	ctx context.Context, watchers *serializable.Watchers, configure serializable.Configure,
	isMarked bool,
) error {
	s.Serializable = &serializable.Branch{Watchers: watchers, Configure: configure,
		Timeout: s.beginOpts.IdleTimeout}
	if isMarked {
		return nil
	}
	if pooled, err := isPooled(ctx, s.Pgx.PgConn()); err != nil || !pooled {
		return err
	}
	return s.Serializable.Join(ctx)
}

// Protect calls serializable.Branch.Protect with the branch's connection.
func (s *Session) Protect(ctx context.Context) error {
	s.Watch.Begin() // Deferred triggers may wait for locks.
	defer s.Watch.End()
	if err := s.useLatestSettings(ctx); err != nil {
		return err
	}
	return s.Use(func(pg *pgconn.PgConn) error { return s.Serializable.Protect(ctx, pg) })
}

// SendPrepare is pgbranch.Prepare with the checks of Opening and the mark of Serializable.
func (s *Session) SendPrepare(
	ctx context.Context, conn *pgconn.PgConn, name txn.Name, o pgbranch.PrepareOptions,
) pgbranch.Verdict {
	send := func(o pgbranch.PrepareOptions) pgbranch.Verdict {
		return s.Opening.Prepare(ctx, conn, name, o)
	}
	if s.Serializable == nil {
		return send(o)
	}
	return s.Serializable.Prepare(o, send)
}

// CheckReads calls serializable.Branch.CheckReads with the branch's connection.
func (s *Session) CheckReads(ctx context.Context) error {
	return s.Use(func(pg *pgconn.PgConn) error { return s.Serializable.CheckReads(ctx, pg) })
}
