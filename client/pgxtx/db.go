package pgxtx

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/lockwatch"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// DB is one database that takes part in transactions, with the application's pool. It is safe for
// concurrent use, except that one transaction does one thing at a time there.
type DB struct {
	resource   string
	pool       *pgxpool.Pool
	prepare    pgbranch.PrepareOptions
	autocommit bool
	readOnly   bool
	// loses: a connection has lost the statements that were prepared on it.
	loses  atomic.Bool
	extra  postgres.Extra
	fences *postgres.Fences
	// replicas are for reading, turn by turn.
	replicas []*DB
	turn     atomic.Uint32
}

// Option refines a DB.
type Option func(*DB)

// OwnerRole makes this role the owner of prepared branches, whatever role the coordinator names.
// PostgreSQL lets only the owner or a superuser finish them. So the roles of the coordinator and of
// the application are both made members of one NOLOGIN role. Defaults to the role that the
// coordinator names, or else to the application's own role.
func OwnerRole(role string) Option { return func(db *DB) { db.prepare.OwnerRole = role } }

// Expect refuses to prepare in any other database than this one, whatever the pool's address leads
// to. Defaults to none. The coordinator checks every vote anyway.
func Expect(id txn.Identity) Option { return func(db *DB) { db.prepare.Expect = id } }

// ReadOnly makes the database refuse writes in every transaction. It is for the pool of a read-only
// resource: its standby may be promoted, and a transaction that uses one database alone commits
// there without the coordinator. Defaults to the option of the transaction.
func ReadOnly() Option { return func(db *DB) { db.readOnly = true } }

// AllowAutocommit lets calls without a transaction in their context go straight to the pool, where
// each statement commits separately. Defaults to client.ErrNoTransaction.
func AllowAutocommit() Option { return func(db *DB) { db.autocommit = true } }

// New makes a DB of a pool, which stays the caller's, and the name under which its database is
// registered at the coordinator. The pool needs one free connection for each transaction that uses
// it.
func New(resource string, pool *pgxpool.Pool, opts ...Option) *DB {
	db := &DB{resource: resource, pool: pool, extra: make(postgres.Extra, 1),
		fences: &postgres.Fences{}}
	for _, o := range opts {
		o(db)
	}
	return db
}

// Resource is the name under which the database is registered.
func (db *DB) Resource() string { return db.resource }

// statements is what a pool, and a branch as a whole or within a savepoint, have in common.
type statements interface {
	Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error)
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
	SendBatch(ctx context.Context, b *pgx.Batch) pgx.BatchResults
	CopyFrom(
		ctx context.Context, table pgx.Identifier, columns []string, rows pgx.CopyFromSource,
	) (int64, error)
}

// at finds where the statements of ctx belong.
func (db *DB) at(ctx context.Context) (statements, error) {
	b, err := db.branch(ctx)
	if err == nil {
		return &tx{b: b}, nil
	}
	if db.autocommit && !inTransaction(err) {
		return db.pool, nil
	}
	return nil, err
}

// Exec is pgx's, in the transaction of ctx.
func (db *DB) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	on, err := db.at(ctx)
	if err != nil {
		return pgconn.CommandTag{}, err
	}
	return on.Exec(ctx, sql, args...)
}

// Query is pgx's, in the transaction of ctx. Until its rows are closed, or read to their end, the
// transaction can do nothing else at this database.
func (db *DB) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	on, err := db.at(ctx)
	if err != nil {
		return noRows{err}, err
	}
	return on.Query(ctx, sql, args...)
}

// QueryRow is pgx's, in the transaction of ctx. Until its Scan the transaction can do nothing else
// at this database.
func (db *DB) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	on, err := db.at(ctx)
	if err != nil {
		return noRows{err}
	}
	return on.QueryRow(ctx, sql, args...)
}

// SendBatch is pgx's, in the transaction of ctx. Its results must be closed. pgx.Batch.BeginTx is
// refused.
func (db *DB) SendBatch(ctx context.Context, b *pgx.Batch) pgx.BatchResults {
	on, err := db.at(ctx)
	if err != nil {
		return pgx.FailedBatchResults(b, err)
	}
	return on.SendBatch(ctx, b)
}

// CopyFrom is pgx's, in the transaction of ctx. The source of the rows must not use the transaction
// at this database.
func (db *DB) CopyFrom(
	ctx context.Context, table pgx.Identifier, columns []string, rows pgx.CopyFromSource,
) (int64, error) {
	on, err := db.at(ctx)
	if err != nil {
		return 0, err
	}
	return on.CopyFrom(ctx, table, columns, rows)
}

// Tx is the branch of ctx's transaction at this database as a pgx.Tx, for savepoints and for code
// that wants one. Begin makes a savepoint. Commit and Rollback return [ErrOwned], because only InTx
// ends the transaction; Rollback also makes sure that it rolls back.
//
// Conn and LargeObjects bypass the checks of this package: their results must not be used in
// parallel with other calls, nor after the function of InTx has returned.
func (db *DB) Tx(ctx context.Context) (pgx.Tx, error) {
	b, err := db.branch(ctx)
	if err != nil {
		return nil, err
	}
	if b.pgxTx() == nil {
		if err := b.enter(); err != nil {
			return nil, err
		}
		b.use(func() {
			if err = b.flush(ctx); err == nil {
				err = b.start(ctx)
			}
		})
		b.leave(harmless(), err)
		if err != nil {
			return nil, err
		}
	}
	return &tx{b: b, Tx: b.pgxTx()}, nil
}

// branch is that of ctx's transaction at this database.
func (db *DB) branch(ctx context.Context) (*branch, error) {
	return branches.Join[*branch](ctx, db.resource, db.open)
}

// open takes a connection of the pool for a branch. Nothing is sent on it before the branch's first
// statement.
func (db *DB) open(ctx context.Context, o client.OpenOptions) (client.Branch, error) {
	conn, err := branches.Take(ctx, branches.Pool[*pgxpool.Conn]{
		Get: db.pool.Acquire, Load: db.load, Setting: "MaxConns"})
	if err != nil {
		return nil, fmt.Errorf("pgxtx: %s: get a connection: %w", db.resource, err)
	}
	m, err := db.mannerOf(ctx, conn.Conn())
	if err != nil {
		conn.Release()
		return nil, fmt.Errorf("pgxtx: %s: begin a branch: prepare its statements: %w",
			db.resource, err)
	}
	b := newBranch(ctx, db, conn, m)
	b.begin = pgbranch.BeginOptions{Isolation: pgbranch.Isolation(o.Level),
		ReadOnly: o.ReadOnly || db.readOnly, IdleTimeout: o.IdleTimeout, ID: o.ID,
		Fence: pgbranch.NewFence(client.LockTokens(ctx)).GrantedBy(client.LockLog(ctx))}
	b.server.Watch.Idle = o.IdleTimeout
	b.server.Watch.Start(ctx, db.resource, b.pg(), db.spare(conn.Conn()))
	if err := db.fences.Raise(ctx, &b.server, b.begin); err != nil {
		b.Session.Release(true)
		return nil, fmt.Errorf("pgxtx: %s: %w", db.resource, err)
	}
	return b, nil
}

// lend calls f with a connection of the pool.
func (db *DB) lend(ctx context.Context, f func(*pgconn.PgConn) error) error {
	conn, err := db.pool.Acquire(ctx)
	if err != nil {
		return err
	}
	defer conn.Release()
	return f(conn.Conn().PgConn())
}

// load is how many connections of the pool are in use or being made, and how many there may be.
func (db *DB) load() (used, most int) {
	s := db.pool.Stat()
	return int(s.AcquiredConns() + s.ConstructingConns()), int(s.MaxConns())
}

// spare is lend that does not wait for a transaction: if all connections are taken it makes another
// one, like that of a branch.
func (db *DB) spare(like *pgx.Conn) lockwatch.Lend {
	return func(ctx context.Context, f func(*pgconn.PgConn) error) error {
		if used, most := db.load(); used >= most {
			return db.extra.Lend(ctx, like, f)
		}
		return db.lend(ctx, f)
	}
}

// manner is how a connection is to be used.
type manner struct {
	// ready: the statements of pgbranch are prepared on it.
	ready bool
	// alone: the first statement is sent without BEGIN. The application traces its queries one by
	// one, or wants the simple protocol, where a text may be several statements.
	alone bool
	// pooled: see [postgres.Pooled].
	pooled bool
	// tracer is that of the application, or nil. It prepares: it is shown each Prepare too.
	tracer   pgx.QueryTracer
	prepares bool
	// prepared is the first of pgbranch's statements, if they were prepared on the connection once.
	prepared *pgconn.StatementDescription
}

// mannerKey is where a connection keeps its manner.
const mannerKey = "github.com/gavel-tx/gavel/client/pgxtx.manner"

// mannerOf looks at a connection, and prepares what a branch is prepared with, once for each. With
// a pooler in between, or if the pool must not keep statements, nothing is prepared.
func (db *DB) mannerOf(ctx context.Context, conn *pgx.Conn) (manner, error) {
	m, known := conn.PgConn().CustomData()[mannerKey].(manner)
	if !known {
		config := conn.Config()
		pooled, err := postgres.Pooled(ctx, conn)
		if err != nil {
			return m, err
		}
		m.pooled = pooled
		m.ready = config.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement && !pooled
		m.tracer = config.Tracer
		_, m.prepares = config.Tracer.(pgx.PrepareTracer)
		m.alone = config.Tracer != nil || pooled ||
			config.DefaultQueryExecMode == pgx.QueryExecModeSimpleProtocol
		conn.PgConn().CustomData()[mannerKey] = m
	}
	if !m.ready || db.trusts(m) {
		return m, nil
	}
	for i, s := range pgbranch.Statements() {
		// pgx sends nothing for one that it has prepared already, and returns what it has.
		d, err := conn.Prepare(ctx, s.Name, s.SQL)
		switch {
		case err != nil:
			return m, err
		case i > 0:
		case d == m.prepared:
			// Statements are lost all at once.
			return m, nil
		default:
			m.prepared = d
		}
	}
	conn.PgConn().CustomData()[mannerKey] = m
	return m, nil
}
