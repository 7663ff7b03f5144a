package postgres

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client/internal/serializable"
)

// SetUpWatcher is called after SetUp and before BEGIN, if the transaction is serializable across
// databases. Through a pooler, the branch joins its watcher now. Otherwise branches could hold all
// backends while they wait for a watcher.
func (s *Session) SetUpWatcher(
	ctx context.Context, watchers *serializable.Watchers, configure serializable.Configure,
) error {
	s.Serializable = &serializable.Branch{Watchers: watchers, Configure: configure,
		Timeout: s.beginOpts.IdleTimeout}
	if pooled, err := isPooled(ctx, s.Pgx.PgConn()); err != nil || !pooled {
		return err
	}
	return s.Serializable.Join(ctx)
}

// Protect calls serializable.Branch.Protect with the branch's connection.
func (s *Session) Protect(ctx context.Context) error {
	s.Watch.Begin() // Deferred triggers may wait for locks.
	defer s.Watch.End()
	return s.Use(func(pg *pgconn.PgConn) error { return s.Serializable.Protect(ctx, pg) })
}
