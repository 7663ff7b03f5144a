package sqltx

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/lockwatch"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/internal/postgres/pgopening"
	"github.com/gavel-tx/gavel/txn"
)

// postgresSession is a branch's session at PostgreSQL.
type postgresSession struct {
	postgres.Session
	*sql.Conn
	db *DB
	// viaPooler is the result of [postgres.IsThroughPooler].
	viaPooler bool
	// whyPrepared is as in [pgbranch.PrepareOptions].
	whyPrepared string
}

func beginPostgres(
	ctx context.Context, db *DB, conn *sql.Conn, o beginOptions,
) (session, error) {
	s := &postgresSession{Conn: conn, db: db, Session: postgres.Session{Lend: db.withPoolConn}}
	s.Use = func(f func(*pgconn.PgConn) error) error { return withPgConn(conn, f) }
	s.Send = s.endTx
	s.Watch.Borrow = func(f func()) {
		// Raw fails if the branch has released the connection.
		_ = conn.Raw(func(any) error { f(); return nil })
	}
	begin := o.postgresOptions()
	if err := s.SetUp(begin, db.fences); err != nil {
		return s, err
	}
	if err := db.fences.Raise(ctx, &s.Session, begin); err != nil {
		return s, err
	}
	err := withStdlibConn(conn, func(c *stdlib.Conn) error {
		s.Pgx = c.Conn()
		pg := s.Pgx.PgConn()
		var err error
		if s.viaPooler, err = postgres.IsThroughPooler(ctx, c.Conn()); err != nil {
			return err
		}
		if o.Watched && !db.readOnly {
			err = s.beginWatched(ctx, o)
		} else if !o.Imports {
			err = s.begin(ctx, pg, begin, o.firstSQL)
		}
		if err != nil {
			return db.fences.Explain(err, begin)
		}
		s.StartWatch(ctx, db.resource, pg, db.spareConnLender(c.Conn()))
		return nil
	})
	return s, err
}

// begin sends BEGIN. first is the SQL that the branch will run first.
func (s *postgresSession) begin(
	ctx context.Context, pg *pgconn.PgConn, o pgbranch.BeginOptions, first string,
) error {
	postponed := s.Opening.Begin(o, s.ResolveNames(first)...)
	if postponed == o || o.Isolation != "" || first != pgopening.Savepoint {
		return pgbranch.Begin(ctx, pg, postponed)
	}
	// Many libraries start with a Tx, whose savepoint fixes the isolation level. At the usual
	// level, READ COMMITTED, an early snapshot is harmless and postponing it costs a round trip.
	results, err := pg.Exec(ctx, pgbranch.BeginSQL(o)+"; SELECT WHERE "+
		"pg_catalog.current_setting('transaction_isolation') = 'read committed'").ReadAll()
	if err != nil || results[len(results)-1].CommandTag.RowsAffected() == 1 {
		s.Opening = pgopening.Opening{}
		return err
	}
	return pg.Exec(ctx, "ROLLBACK; "+pgbranch.BeginSQL(postponed)).Close()
}

// beginWatched is begin for a transaction that is serializable across databases.
func (s *postgresSession) beginWatched(ctx context.Context, o beginOptions) error {
	err := s.SetUpWatcher(ctx, s.db.watchers, s.db.configureLike(s.Pgx), o.Marked)
	if err != nil || o.Imports {
		return err
	}
	sql := s.Serializable.BeginSQL(o.postgresOptions())
	if err := s.Pgx.PgConn().Exec(ctx, sql).Close(); err != nil {
		s.Serializable.Leave()
		return fmt.Errorf("begin a branch: %w", err)
	}
	return nil
}

func (o beginOptions) postgresOptions() pgbranch.BeginOptions {
	return pgbranch.BeginOptions{Isolation: pgbranch.Isolation(o.Level), ReadOnly: o.ReadOnly,
		IdleTimeout: o.IdleTimeout, ID: o.ID, Fence: o.fence}
}

func (s *postgresSession) ExecContext(
	ctx context.Context, query string, args ...any,
) (sql.Result, error) {
	if err := s.Before(ctx, query); err != nil {
		return nil, err
	}
	return s.Conn.ExecContext(ctx, query, s.queryArgs(args)...)
}

func (s *postgresSession) QueryContext(
	ctx context.Context, query string, args ...any,
) (*sql.Rows, error) {
	if err := s.Before(ctx, query); err != nil {
		return nil, err
	}
	return s.Conn.QueryContext(ctx, query, s.queryArgs(args)...)
}

func (s *postgresSession) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	if err := s.Before(ctx, query); err != nil {
		return failedRow(ctx, err)
	}
	return s.Conn.QueryRowContext(ctx, query, s.queryArgs(args)...)
}

// queryArgs adds the pgx option for unnamed statements if the connection goes through a pooler.
func (s *postgresSession) queryArgs(args []any) []any {
	if s.viaPooler {
		return postgres.UnnamedArgs(args)
	}
	return args
}

// withPgConn calls f with the connection that underlies conn.
func withPgConn(conn *sql.Conn, f func(*pgconn.PgConn) error) error {
	return withStdlibConn(conn, func(c *stdlib.Conn) error { return f(c.Conn().PgConn()) })
}

func withStdlibConn(conn *sql.Conn, f func(*stdlib.Conn) error) error {
	return conn.Raw(func(driverConn any) error {
		c, ok := findLayer[*stdlib.Conn](driverConn)
		if !ok {
			return wrongDriverError(driverConn, usePgx)
		}
		return f(c)
	})
}

// State implements branches.Connection. If another goroutine is reading rows, State waits for up to
// rowsReadTimeout and then closes the connection.
func (s *postgresSession) State() branches.State {
	timeout := time.AfterFunc(rowsReadTimeout, s.Cut)
	defer timeout.Stop()
	return s.Session.State()
}

func (s *postgresSession) watchStatement(f func() error) error {
	s.Watch.Begin()
	defer s.Watch.End()
	return f()
}

// clearFailure does nothing: the server itself knows whether its transaction has failed.
func (s *postgresSession) clearFailure() {}

func (s *postgresSession) hasOpenRows() bool { return s.Session.State().Busy }

func (s *postgresSession) cleanUp() { s.Watch.Stop() }

func (s *postgresSession) identityError() error { return pgbranch.ErrIdentity }

func (s *postgresSession) prepare(
	ctx context.Context, name txn.Name, owner txn.Owner, expect txn.Identity,
) client.Ending {
	return s.Vote(ctx, func(pg *pgconn.PgConn) pgbranch.Verdict {
		return s.SendPrepare(ctx, pg, name, pgbranch.PrepareOptions{
			OwnerRole: s.db.owner, Owner: owner, Expect: expect, WhyPrepared: s.whyPrepared})
	})
}

func (s *postgresSession) endTx(ctx context.Context, commit bool) error {
	return s.Use(func(pg *pgconn.PgConn) error {
		if commit {
			return postgres.SendCommit(ctx, pg)
		}
		return pg.Exec(ctx, "rollback").Close()
	})
}

func (db *DB) withPoolConn(ctx context.Context, f func(*pgconn.PgConn) error) error {
	conn, err := db.pool.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	return withPgConn(conn, f)
}

// poolUsage returns the number of connections in use, and the pool's limit (0 means no limit).
func (db *DB) poolUsage() (used, limit int) {
	s := db.pool.Stats()
	return s.InUse, s.MaxOpenConnections
}

// configureLike configures connections outside the pool like template, with the current login.
func (db *DB) configureLike(template *pgx.Conn) func(context.Context) (*pgx.ConnConfig, error) {
	return func(ctx context.Context) (*pgx.ConnConfig, error) {
		return pglogin.Renew(ctx, template.Config(), db.credentials)
	}
}

// spareConnLender returns a variant of withPoolConn that does not wait for other transactions. If
// the pool is exhausted, it opens an extra connection with the configuration of template.
func (db *DB) spareConnLender(template *pgx.Conn) lockwatch.Lend {
	return func(ctx context.Context, f func(*pgconn.PgConn) error) error {
		if used, limit := db.poolUsage(); limit > 0 && used >= limit {
			return db.extraConn.Lend(ctx, db.configureLike(template), f)
		}
		return db.withPoolConn(ctx, f)
	}
}

// admitStatement accepts all statements, because the server rejects them after a failure.
func (s *postgresSession) admitStatement(context.Context, string) error { return nil }
