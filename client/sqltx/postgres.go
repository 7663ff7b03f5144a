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
	"github.com/gavel-tx/gavel/internal/pglogin"
	"github.com/gavel-tx/gavel/internal/pgopening"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// postgresSession is a session of PostgreSQL.
type postgresSession struct {
	postgres.Session
	*sql.Conn
	db *DB
	// pooled: see [postgres.Pooled].
	pooled bool
}

func beginPostgres(
	ctx context.Context, db *DB, conn *sql.Conn, o opening,
) (session, error) {
	s := &postgresSession{Conn: conn, db: db, Session: postgres.Session{Lend: db.lend}}
	s.Use = func(f func(*pgconn.PgConn) error) error { return lend(conn, f) }
	s.Send = s.send
	s.Watch.Borrow = func(f func()) {
		// It fails if the branch has released the connection.
		_ = conn.Raw(func(any) error { f(); return nil })
	}
	begin := o.postgres()
	s.SetUp(begin, db.fences)
	if err := db.fences.Raise(ctx, &s.Session, begin); err != nil {
		return s, err
	}
	err := below(conn, func(c *stdlib.Conn) error {
		pg := c.Conn().PgConn()
		var err error
		if s.pooled, err = postgres.IsThroughPooler(ctx, c.Conn()); err != nil {
			return err
		}
		if err = s.begin(ctx, pg, begin, o.first); err != nil {
			return db.fences.Explain(err, begin)
		}
		s.Watch.Start(ctx, db.resource, pg, db.spare(c.Conn()))
		return nil
	})
	return s, err
}

// begin begins the branch for its first text.
func (s *postgresSession) begin(
	ctx context.Context, pg *pgconn.PgConn, o pgbranch.BeginOptions, first string,
) error {
	postponed := s.Opening.Begin(o, first)
	if postponed == o || o.Isolation != "" || first != pgopening.Savepoint {
		return pgbranch.Begin(ctx, pg, postponed)
	}
	// Many libraries start with a Tx. Its savepoint fixes the level, which is READ COMMITTED as a
	// rule. The moment of the snapshot does not matter then, and to postpone costs a round trip.
	results, err := pg.Exec(ctx, pgbranch.BeginSQL(o)+"; SELECT WHERE "+
		"pg_catalog.current_setting('transaction_isolation') = 'read committed'").ReadAll()
	if err != nil || results[len(results)-1].CommandTag.RowsAffected() == 1 {
		s.Opening = pgopening.Opening{}
		return err
	}
	return pg.Exec(ctx, "ROLLBACK; "+pgbranch.BeginSQL(postponed)).Close()
}

// postgres is how a branch begins at PostgreSQL.
func (o opening) postgres() pgbranch.BeginOptions {
	return pgbranch.BeginOptions{Isolation: pgbranch.Isolation(o.Level), ReadOnly: o.ReadOnly,
		IdleTimeout: o.IdleTimeout, ID: o.ID, Fence: o.fence}
}

func (s *postgresSession) ExecContext(
	ctx context.Context, query string, args ...any,
) (sql.Result, error) {
	if err := s.Before(ctx, query); err != nil {
		return nil, err
	}
	return s.Conn.ExecContext(ctx, query, s.sent(args)...)
}

func (s *postgresSession) QueryContext(
	ctx context.Context, query string, args ...any,
) (*sql.Rows, error) {
	if err := s.Before(ctx, query); err != nil {
		return nil, err
	}
	return s.Conn.QueryContext(ctx, query, s.sent(args)...)
}

func (s *postgresSession) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	if err := s.Before(ctx, query); err != nil {
		return failedRow(ctx, err)
	}
	return s.Conn.QueryRowContext(ctx, query, s.sent(args)...)
}

// sent are the arguments of a statement as pgx gets them.
func (s *postgresSession) sent(args []any) []any {
	if s.pooled {
		return postgres.UnnamedArgs(args)
	}
	return args
}

// lend calls f with the connection below a *sql.Conn.
func lend(conn *sql.Conn, f func(*pgconn.PgConn) error) error {
	return below(conn, func(c *stdlib.Conn) error { return f(c.Conn().PgConn()) })
}

func below(conn *sql.Conn, f func(*stdlib.Conn) error) error {
	return conn.Raw(func(driverConn any) error {
		c, ok := find[*stdlib.Conn](driverConn)
		if !ok {
			return wrongDriver(driverConn, usePgx)
		}
		return f(c)
	})
}

// State implements branches.Connection. It waits for a goroutine that reads rows at this moment,
// but not indefinitely: after a while it closes the connection.
func (s *postgresSession) State() branches.State {
	late := time.AfterFunc(patience, s.Cut)
	defer late.Stop()
	return s.Session.State()
}

func (s *postgresSession) around(f func() error) error {
	s.Watch.Begin()
	defer s.Watch.End()
	return f()
}

// restored does nothing: the server itself knows whether its transaction has failed.
func (s *postgresSession) restored() {}

func (s *postgresSession) free() { s.Watch.Stop() }

func (s *postgresSession) prepare(
	ctx context.Context, name txn.Name, owner txn.Owner,
) client.Ending {
	return s.Vote(ctx, func(pg *pgconn.PgConn) pgbranch.Verdict {
		return s.Opening.Prepare(ctx, pg, name, pgbranch.PrepareOptions{
			OwnerRole: s.db.owner, Owner: owner, Expect: s.db.expect})
	})
}

func (s *postgresSession) send(ctx context.Context, commit bool) error {
	text := "rollback"
	if commit {
		text = "commit"
	}
	return s.Use(func(pg *pgconn.PgConn) error {
		answers, err := pg.Exec(ctx, text).ReadAll()
		if err != nil || !commit {
			return err
		}
		return committed(answers)
	})
}

// committed returns nil for the one answer to COMMIT that proves it. PostgreSQL answers ROLLBACK if
// the transaction had failed. After any other answer the outcome is unknown.
func committed(answers []*pgconn.Result) error {
	if len(answers) != 1 {
		return fmt.Errorf("sqltx: the server gave %d answers to COMMIT", len(answers))
	}
	switch tag := answers[0].CommandTag.String(); tag {
	case "COMMIT":
		return nil
	case "ROLLBACK":
		return pgx.ErrTxCommitRollback
	default:
		return fmt.Errorf("sqltx: the server answered COMMIT with %q", tag)
	}
}

// lend calls f with a connection of the pool.
func (db *DB) lend(ctx context.Context, f func(*pgconn.PgConn) error) error {
	conn, err := db.pool.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	return lend(conn, f)
}

// load is how many connections of the pool are in use, and how many there may be, or 0.
func (db *DB) load() (used, most int) {
	s := db.pool.Stats()
	return s.InUse, s.MaxOpenConnections
}

// spare is lend that does not wait for a transaction: if all connections are taken it makes another
// one, like that of a branch.
func (db *DB) spare(like *pgx.Conn) lockwatch.Lend {
	return func(ctx context.Context, f func(*pgconn.PgConn) error) error {
		if used, most := db.load(); most > 0 && used >= most {
			return db.extra.Lend(ctx, func(ctx context.Context) (*pgx.ConnConfig, error) {
				return pglogin.Renew(ctx, like.Config(), db.credentials)
			}, f)
		}
		return db.lend(ctx, f)
	}
}
