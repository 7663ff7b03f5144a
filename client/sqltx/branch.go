package sqltx

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/helpers"
	"github.com/gavel-tx/gavel/client/internal/lockwatch"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/client/internal/xa"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// branch is a transaction's branch at one database, on a connection pinned from the pool. Its
// fields belong to the goroutine that holds the connection or has ended the branch.
type branch struct {
	branches.Branch
	db      *DB
	conn    *sql.Conn
	session session
	helpers helpers.Session
	// lastRows belong to the latest query through [Open].
	lastRows atomic.Pointer[rows]
	// queryCancels cancel the query contexts, which closes their rows. queryContexts caches those
	// contexts by parent.
	queryCancels  []context.CancelFunc
	queryContexts map[context.Context]context.Context
	// querying: a query for rows is running, or a panic interrupted it.
	querying bool
	// beginOpts are the options with which the branch began.
	beginOpts beginOptions
	// reading is nil unless the branch was opened with a snapshot, as by ReadTx.
	reading *postgres.Reading
}

// releasingSession adds Release to a session, to implement branches.Session.
type releasingSession struct {
	session
	b *branch
}

// openBranch begins a branch on a pool connection. first is the SQL that the branch will run first.
func (db *DB) openBranch(
	ctx context.Context, o client.OpenOptions, first string,
) (client.Branch, error) {
	opts := beginOptions{OpenOptions: o, firstSQL: first,
		fence: pgbranch.NewFence(client.LockTokens(ctx)).GrantedBy(client.LockLog(ctx))}
	opts.ReadOnly = o.ReadOnly || db.readOnly
	var err error
	if db.dialect.needsNameAtBegin() {
		err = db.enlistBeforeConnecting(ctx, &opts)
		opts.earlierWaits = db.pool.Stats().WaitCount
		defer xa.AddWaiter(db.pool, opts.grant.ID)()
	}
	if err != nil {
		return nil, fmt.Errorf("sqltx: %s: begin a branch: %w", db.resource, err)
	}
	b := &branch{db: db, beginOpts: opts}
	b.conn, err = branches.Take(ctx, branches.Pool[*sql.Conn]{Key: db.pool, Resource: db.resource,
		Get: db.pool.Conn, Load: db.poolUsage, Setting: "SetMaxOpenConns"})
	if err != nil {
		return nil, fmt.Errorf("sqltx: %s: get a connection: %w", db.resource, err)
	}
	if b.session, err = db.dialect.beginSession(ctx, db, b.conn, opts); err != nil {
		b.discardConn()
		return nil, fmt.Errorf("sqltx: %s: %w", db.resource, err)
	}
	b.Session, b.Barrier = releasingSession{b.session, b}, o.Barrier
	b.initHelpers()
	if s, ok := b.session.(*postgresSession); ok && s.Serializable != nil {
		b.SetWatcher(s.Serializable, s.Protect, s.CheckReads)
	}
	return b, nil
}

// Fenced implements client.FencedBranch.
func (b *branch) Fenced() bool { return b.db.dialect == PostgreSQL }

// rowsContext returns a child of ctx that Release cancels. database/sql does not release a
// connection with open rows, but closes the rows when their context is cancelled.
func (b *branch) rowsContext(ctx context.Context) context.Context {
	comparable := reflect.ValueOf(ctx).Comparable()
	if comparable && b.queryContexts[ctx] != nil {
		return b.queryContexts[ctx]
	}
	inner, cancel := context.WithCancel(ctx)
	b.queryCancels = append(b.queryCancels, cancel)
	if comparable {
		if b.queryContexts == nil {
			b.queryContexts = map[context.Context]context.Context{}
		}
		b.queryContexts[ctx] = inner
	}
	return inner
}

// rowsReadTimeout limits the wait for a leaked goroutine that is still reading rows.
const rowsReadTimeout = time.Second

// sendIfAdmitted calls send unless the session refuses. The caller holds the connection.
func (b *branch) sendIfAdmitted(ctx context.Context, text string, send func() error) (err error) {
	if err = b.session.admitStatement(ctx, text); err != nil {
		b.MarkRefused(text)
	} else if err = b.session.watchStatement(send); isRefusedByXA(err) {
		b.MarkRefused(text)
	}
	return err
}

// isReadStatement reports whether text is a single statement of a kind that can be read-only.
func isReadStatement(text string) bool {
	switch first, _ := pgbranch.FirstWord(text); first {
	case "SELECT", "SHOW", "VALUES", "TABLE", "WITH":
		return !pgbranch.Several(text)
	}
	return false
}

// Release implements branches.Connection. The pool keeps the connection only if it is idle outside
// of any transaction.
//
// database/sql waits for open rows, even if all were read, so Release closes them by cancelling
// their context. After a panic in a query, database/sql still holds its own lock and would wait
// indefinitely. The pool then loses the connection.
func (r releasingSession) Release(usable bool) {
	b := r.b
	if b.Attached() != nil {
		return // attachedBranch calls Release again.
	}
	defer b.session.cleanUp()
	release := b.discardConn
	if !usable {
		b.session.Cut()
	} else if s := b.session.State(); !s.Closed && s.Transaction == branches.Ended {
		release = func() { _ = b.conn.Close() }
	}
	for _, cancel := range b.queryCancels {
		cancel()
	}
	switch {
	case b.querying:
		return
	case len(b.queryCancels) == 0:
		release()
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		release()
	}()
	timeout := time.NewTimer(rowsReadTimeout)
	defer timeout.Stop()
	select {
	case <-done:
	case <-timeout.C:
		// A goroutine is reading the rows at this moment, and will find them closed.
		b.session.Cut()
	}
}

// discardConn closes the connection instead of giving it back to its pool.
func (b *branch) discardConn() {
	// Returning ErrBadConn makes the pool close the connection.
	_ = b.conn.Raw(func(any) error { return driver.ErrBadConn })
	_ = b.conn.Close()
}

// Watch exposes a PostgreSQL branch's lock watch to the other branches. It is nil for MariaDB.
func (b *branch) Watch() *lockwatch.Watch {
	if s, ok := b.session.(*postgresSession); ok {
		return &s.Watch
	}
	return nil
}

// Seat identifies a MariaDB branch's session for deadlock detection. It is nil for PostgreSQL.
func (b *branch) Seat() *lockwatch.Seat {
	if s, ok := b.session.(*mariaSession); ok {
		return &s.seat
	}
	return nil
}

var (
	_ client.OwnedBranch    = (*branch)(nil)
	_ client.IsolatedBranch = (*branch)(nil)
)

// Review implements client.Branch.
func (b *branch) Review(ctx context.Context) client.Review {
	b.drainRows(ctx)
	return b.reviewDelegate(ctx, b.Branch.Review(ctx))
}

// Finish implements client.Branch.
func (b *branch) Finish(ctx context.Context, commit bool) client.Ending {
	if commit {
		b.drainRows(ctx)
	}
	return b.Branch.Finish(ctx, commit)
}

// drainRows completes the statement of rows that were left open, as the Commit of a sql.Tx does.
// The rows of a [DB] are not drained, because a later reader would miss rows without an error.
func (b *branch) drainRows(ctx context.Context) {
	r := b.lastRows.Swap(nil)
	if r == nil {
		return
	}
	defer context.AfterFunc(ctx, b.session.Cut)()
	r.isDrained.Store(true)
	if err := r.Rows.Close(); err != nil {
		b.Fail(err)
	}
}

// Prepare implements client.Branch.
func (b *branch) Prepare(ctx context.Context, name txn.Name) client.Ending {
	prepare := func(expect txn.Identity) client.Ending {
		return b.End(ctx, func() client.Ending {
			return b.session.prepare(ctx, name, b.Owner, expect)
		})
	}
	return b.PrepareAtRegistered(ctx, b.db.expect, b.session.identityError(), prepare)
}
