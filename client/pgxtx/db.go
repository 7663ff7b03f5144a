package pgxtx

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/helpers"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/client/internal/serializable"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglocal"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/txn"
)

// DB is one database that takes part in transactions, with the application's pool. It is safe for
// concurrent use, except that a transaction can run only one statement at a time per database.
type DB struct {
	resource       string
	pool           *pgxpool.Pool
	prepareOpts    pgbranch.PrepareOptions
	autocommit     bool
	readOnly       bool
	hasPrepareHook bool
	// statementsLost: a connection has lost the statements that were prepared on it.
	statementsLost atomic.Bool
	extraConn      postgres.Extra
	fences         *postgres.Fences
	watchers       serializable.Watchers
	catalog        pglocal.Catalog
	// replicas serve reads in round-robin order.
	replicas    []*DB
	nextReplica atomic.Uint32
	// replicaTimeout is how long a read tries the replicas before it goes to the primary.
	replicaTimeout time.Duration
}

// Option configures a DB.
type Option func(*DB)

// OwnerRole makes this role the owner of prepared branches, whatever role the coordinator names.
// PostgreSQL lets only the owner or a superuser finish them. So the roles of the coordinator and of
// the application are both made members of one NOLOGIN role. Defaults to the role that the
// coordinator names, or else to the application's own role.
func OwnerRole(role string) Option { return func(db *DB) { db.prepareOpts.OwnerRole = role } }

// Expect refuses to prepare a branch unless the pool is connected to the database with this
// identity. The identity that the coordinator has registered is checked in any case.
func Expect(id txn.Identity) Option { return func(db *DB) { db.prepareOpts.Expect = id } }

// ReadOnly makes the database refuse writes in every transaction. It is for the pool of a read-only
// resource: its standby may be promoted, and a transaction that uses one database alone commits
// there without the coordinator. Defaults to the option of the transaction.
func ReadOnly() Option { return func(db *DB) { db.readOnly = true } }

// AllowAutocommit lets calls without a transaction in their context go straight to the pool, where
// each statement commits separately. Defaults to client.ErrNoTransaction.
func AllowAutocommit() Option { return func(db *DB) { db.autocommit = true } }

// New returns a DB that uses pool. Resource is the database's name at the coordinator. The caller
// still owns the pool, which needs one connection for each concurrent transaction.
func New(resource string, pool *pgxpool.Pool, opts ...Option) *DB {
	db := &DB{resource: resource, pool: pool, extraConn: make(postgres.Extra, 1),
		fences: &postgres.Fences{}, hasPrepareHook: hasPrepareHook(pool)}
	db.replicaTimeout = replicaTimeout
	for _, o := range opts {
		o(db)
	}
	return db
}

// Resource returns the name under which the database is registered.
func (db *DB) Resource() string { return db.resource }

// querier has the methods common to a pool, a branch and a savepoint.
type querier interface {
	Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error)
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
	SendBatch(ctx context.Context, b *pgx.Batch) pgx.BatchResults
	CopyFrom(
		ctx context.Context, table pgx.Identifier, columns []string, rows pgx.CopyFromSource,
	) (int64, error)
}

// querierFor returns the branch of ctx's transaction, or the pool if autocommit applies.
func (db *DB) querierFor(ctx context.Context) (querier, error) {
	b, err := db.joinBranch(ctx)
	if err == nil {
		return &tx{b: b}, nil
	}
	if db.autocommit && !hasTransaction(err) {
		return db.pool, nil
	}
	return nil, err
}

// Exec runs a statement in the transaction of ctx.
func (db *DB) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	q, err := db.querierFor(ctx)
	if err != nil {
		return pgconn.CommandTag{}, err
	}
	return q.Exec(ctx, sql, args...)
}

// Query runs a query in the transaction of ctx. Until its rows are closed, or read to their end,
// the transaction can do nothing else at this database.
func (db *DB) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	q, err := db.querierFor(ctx)
	if err != nil {
		return errRows{err}, err
	}
	return q.Query(ctx, sql, args...)
}

// QueryRow runs a single-row query in the transaction of ctx. Call Scan before the transaction runs
// another statement at this database.
func (db *DB) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	q, err := db.querierFor(ctx)
	if err != nil {
		return errRows{err}
	}
	return q.QueryRow(ctx, sql, args...)
}

// SendBatch runs a batch in the transaction of ctx. Its results must be closed. pgx.Batch.BeginTx
// is refused.
func (db *DB) SendBatch(ctx context.Context, b *pgx.Batch) pgx.BatchResults {
	q, err := db.querierFor(ctx)
	if err != nil {
		return pgx.FailedBatchResults(b, err)
	}
	return q.SendBatch(ctx, b)
}

// CopyFrom copies rows into a table in the transaction of ctx. The source of the rows must not use
// the transaction at this database.
func (db *DB) CopyFrom(
	ctx context.Context, table pgx.Identifier, columns []string, rows pgx.CopyFromSource,
) (int64, error) {
	q, err := db.querierFor(ctx)
	if err != nil {
		return 0, err
	}
	return q.CopyFrom(ctx, table, columns, rows)
}

// Tx returns the branch of ctx's transaction at this database as a pgx.Tx, for savepoints and for
// code that wants one. Begin creates a savepoint. Commit and Rollback return [ErrOwned], because
// only InTx ends the transaction; Rollback also forces the transaction to roll back.
//
// Conn and LargeObjects bypass the checks of this package: their results must not be used in
// parallel with other calls, nor after the function of InTx has returned. With
// client.GlobalIsolation, call Tx again before you use them after work at another database. Both
// may take the snapshot, so send SET TRANSACTION and a leading LOCK TABLE before you call them.
func (db *DB) Tx(ctx context.Context) (pgx.Tx, error) {
	b, err := db.joinBranch(ctx)
	if err != nil {
		return nil, err
	}
	// This is the only barrier before Conn and LargeObjects.
	if err := b.Barrier.Await(ctx); err != nil {
		return nil, err
	}
	if b.pgxTx() == nil {
		if err := b.acquireFor(ctx, &helpers.Statement{IsCommand: true}); err != nil {
			return nil, err
		}
		b.useConn(func() {
			if err = b.flushQueue(ctx); err == nil {
				err = b.ensureBegun(ctx)
			}
		})
		b.releaseConn(readOnlyTag(), err)
		if err != nil {
			return nil, err
		}
	}
	return &tx{b: b, Tx: b.pgxTx()}, nil
}

// joinBranch returns the branch of ctx's transaction at this database.
func (db *DB) joinBranch(ctx context.Context) (*branch, error) {
	b, err := branches.Join[*branch](ctx, db.resource, db.openBranch)
	if err != nil {
		return nil, err
	}
	if err := b.hookInputs.check(ctx); err != nil {
		err = fmt.Errorf("pgxtx: %s: %w", db.resource, err)
		b.Abandon(err, false)
		return nil, err
	}
	return b, nil
}

// openBranch takes a connection of the pool for a branch. Nothing is sent on it before the branch's
// first statement.
func (db *DB) openBranch(ctx context.Context, o client.OpenOptions) (client.Branch, error) {
	var inputs hookInputs
	acquire := db.acquireConn
	if db.hasPrepareHook {
		inputs = hookInputs{}
		acquire = func(ctx context.Context) (*pgxpool.Conn, error) {
			return db.acquireConn(recordingContext{ctx, inputs})
		}
	}
	conn, err := branches.Take(ctx, branches.Pool[*pgxpool.Conn]{
		Key: db.pool, Resource: db.resource,
		Get: acquire, Load: db.poolUsage, Setting: "MaxConns"})
	if err != nil {
		return nil, fmt.Errorf("pgxtx: %s: get a connection: %w", db.resource, err)
	}
	mode, err := db.setUpConn(ctx, conn.Conn())
	if err != nil {
		conn.Release()
		return nil, fmt.Errorf("pgxtx: %s: begin a branch: prepare its statements: %w",
			db.resource, err)
	}
	b := newBranch(ctx, db, conn, mode)
	b.Barrier, b.hookInputs = o.Barrier, inputs
	b.beginOpts = pgbranch.BeginOptions{Isolation: pgbranch.Isolation(o.Level),
		ReadOnly: o.ReadOnly || db.readOnly, IdleTimeout: o.IdleTimeout, ID: o.ID,
		Fence: pgbranch.NewFence(client.LockTokens(ctx)).GrantedBy(client.LockLog(ctx))}
	if err := b.server.SetUp(b.beginOpts, db.fences); err != nil {
		conn.Release()
		return nil, fmt.Errorf("pgxtx: %s: begin a branch: %w", db.resource, err)
	}
	b.server.Watch.Borrow = b.RunIfUnused
	b.server.StartWatch(ctx, db.resource, b.pgConn(), db.withSpareConn)
	err = db.fences.Raise(ctx, &b.server, b.beginOpts)
	if err == nil && o.Watched && !db.readOnly {
		err = b.setUpWatcher(ctx, o.Marked)
	}
	if err != nil {
		b.Session.Release(true)
		return nil, fmt.Errorf("pgxtx: %s: %w", db.resource, err)
	}
	return b, nil
}

func (db *DB) acquireConn(ctx context.Context) (*pgxpool.Conn, error) {
	conn, err := db.pool.Acquire(ctx)
	return conn, pglogin.ExplainError(err)
}

func (db *DB) withPoolConn(ctx context.Context, f func(*pgconn.PgConn) error) error {
	conn, err := db.acquireConn(ctx)
	if err != nil {
		return err
	}
	defer conn.Release()
	return f(conn.Conn().PgConn())
}

// poolUsage returns the number of connections in use or being opened, and the pool's limit.
func (db *DB) poolUsage() (used, limit int) {
	s := db.pool.Stat()
	return int(s.AcquiredConns() + s.ConstructingConns()), int(s.MaxConns())
}

// withSpareConn is like withPoolConn, but opens an extra connection if the pool is exhausted.
func (db *DB) withSpareConn(ctx context.Context, f func(*pgconn.PgConn) error) error {
	if used, limit := db.poolUsage(); used >= limit {
		return db.extraConn.Lend(ctx, db.configureConn, f)
	}
	return db.withPoolConn(ctx, f)
}

// configureConn returns the configuration that the pool would give a new connection.
func (db *DB) configureConn(ctx context.Context) (*pgx.ConnConfig, error) {
	config := db.pool.Config()
	if config.BeforeConnect == nil {
		return config.ConnConfig, nil
	}
	return config.ConnConfig, config.BeforeConnect(ctx, config.ConnConfig)
}

// connMode is how a connection is to be used.
type connMode struct {
	// usesPrepared: the statements of pgbranch are prepared on it.
	usesPrepared bool
	// separateBegin: the first statement is sent without BEGIN. The application traces its queries
	// one by one, or wants the simple protocol, where one string may hold several statements.
	separateBegin bool
	// viaPooler is the result of [postgres.IsThroughPooler].
	viaPooler bool
	// tracer is the application's tracer, or nil. tracesPrepare: it is also a pgx.PrepareTracer.
	tracer        pgx.QueryTracer
	tracesPrepare bool
	// firstPrepared describes pgbranch's first statement, or is nil if it was never prepared here.
	firstPrepared *pgconn.StatementDescription
}

// connModeKey is the CustomData key for a connection's connMode.
const connModeKey = "github.com/gavel-tx/gavel/client/pgxtx.manner"

// setUpConn detects a connection's mode and prepares pgbranch's statements, once per connection. It
// prepares nothing through a pooler, or if the pool does not cache statements.
func (db *DB) setUpConn(ctx context.Context, conn *pgx.Conn) (connMode, error) {
	mode, known := conn.PgConn().CustomData()[connModeKey].(connMode)
	if !known {
		config := conn.Config()
		pooled, err := postgres.IsThroughPooler(ctx, conn)
		if err != nil {
			return mode, err
		}
		mode.viaPooler = pooled
		mode.usesPrepared = config.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement &&
			!pooled
		mode.tracer = config.Tracer
		_, mode.tracesPrepare = config.Tracer.(pgx.PrepareTracer)
		mode.separateBegin = config.Tracer != nil || pooled ||
			config.DefaultQueryExecMode == pgx.QueryExecModeSimpleProtocol
		conn.PgConn().CustomData()[connModeKey] = mode
	}
	if !mode.usesPrepared || db.canSkipPrepare(mode) {
		return mode, nil
	}
	for i, s := range pgbranch.Statements() {
		// For an already prepared statement, pgx returns the cached description without a round
		// trip.
		d, err := conn.Prepare(ctx, s.Name, s.SQL)
		switch {
		case err != nil:
			return mode, err
		case i > 0:
		case d == mode.firstPrepared:
			// Statements are deallocated together, so the others are still prepared too.
			return mode, nil
		default:
			mode.firstPrepared = d
		}
	}
	conn.PgConn().CustomData()[connModeKey] = mode
	return mode, nil
}
