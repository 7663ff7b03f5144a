package sqltx

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"reflect"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/lockwatch"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// branch is one transaction's part at one database: a connection that is taken out of the pool for
// it. The fields belong to the goroutine that is inside, or has ended the branch.
type branch struct {
	branches.Branch
	db      *DB
	conn    *sql.Conn
	session session
	// ends end the contexts of the queries, and with them their rows. shared are those of them
	// whose context may be asked for again.
	ends   []context.CancelFunc
	shared map[context.Context]context.Context
	// querying: a query for rows is running, or a panic interrupted it.
	querying bool
	// begun is how the branch was begun, and saves are its savepoints.
	begun opening
	saves []*savepoint
	// reading is nil but for the branch of a ReadTx.
	reading *postgres.Reading
}

// released is the branch as package branches sees it.
type released struct {
	session
	b *branch
}

// open takes a connection of the pool and begins a branch on it, for its first text.
func (db *DB) open(ctx context.Context, o client.OpenOptions, first string) (client.Branch, error) {
	asked := opening{OpenOptions: o, first: first,
		fence: pgbranch.NewFence(client.LockTokens(ctx)).GrantedBy(client.LockLog(ctx))}
	asked.ReadOnly = o.ReadOnly || db.readOnly
	var err error
	if db.dialect.named() {
		asked.name, err = client.NameFrom(ctx, db.resource)
	}
	if err != nil {
		return nil, fmt.Errorf("sqltx: %s: begin a branch: %w", db.resource, err)
	}
	b := &branch{db: db, begun: asked}
	b.conn, err = branches.Take(ctx, branches.Pool[*sql.Conn]{
		Get: db.pool.Conn, Load: db.load, Setting: "SetMaxOpenConns"})
	if err != nil {
		return nil, fmt.Errorf("sqltx: %s: get a connection: %w", db.resource, err)
	}
	if b.session, err = db.dialect.begin(ctx, db, b.conn, asked); err != nil {
		b.discard()
		return nil, fmt.Errorf("sqltx: %s: %w", db.resource, err)
	}
	b.Session, b.Barrier = released{b.session, b}, o.Barrier
	return b, nil
}

// Fenced implements client.FencedBranch.
func (b *branch) Fenced() bool { return b.db.dialect == PostgreSQL }

// within is ctx until the branch is released. database/sql closes rows when their context ends, and
// does not lend their connection before.
func (b *branch) within(ctx context.Context) context.Context {
	comparable := reflect.ValueOf(ctx).Comparable()
	if comparable && b.shared[ctx] != nil {
		return b.shared[ctx]
	}
	inner, end := context.WithCancel(ctx)
	b.ends = append(b.ends, end)
	if comparable {
		if b.shared == nil {
			b.shared = map[context.Context]context.Context{}
		}
		b.shared[ctx] = inner
	}
	return inner
}

// patience is how long a branch waits for a read of rows, by a goroutine that its function forgot.
const patience = time.Second

// run runs one statement. Code of the application may run within it, such as a driver.Valuer.
func (b *branch) run(ctx context.Context, text string, rows bool, send func() error) (err error) {
	if err := b.Barrier.Await(ctx); err != nil {
		return err
	}
	if err := b.Enter(b.db.dialect.controls, text); err != nil {
		return err
	}
	if !reads(text) {
		b.MarkWritten() // Already while it waits for a lock.
	}
	b.querying = rows
	b.Use(func() { err = b.session.around(send) })
	b.querying = false
	b.follow(text, err)
	b.RecordStatement(err, false)
	if rows {
		b.MarkUnwatched(branches.UntilNextStatement)
	}
	b.Leave()
	return err
}

// ExecContext runs a statement.
func (b *branch) ExecContext(
	ctx context.Context, query string, args ...any,
) (result sql.Result, err error) {
	err = b.run(ctx, query, false, func() (err error) {
		result, err = b.session.ExecContext(ctx, query, args...)
		return err
	})
	return result, err
}

// QueryContext runs a statement with rows.
func (b *branch) QueryContext(
	ctx context.Context, query string, args ...any,
) (rows *sql.Rows, err error) {
	err = b.run(ctx, query, true, func() (err error) {
		rows, err = b.session.QueryContext(b.within(ctx), query, args...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return rows, rows.Err()
}

// QueryRowContext runs a statement with at most one row.
func (b *branch) QueryRowContext(ctx context.Context, query string, args ...any) (row *sql.Row) {
	err := b.run(ctx, query, true, func() error {
		row = b.session.QueryRowContext(b.within(ctx), query, args...)
		return row.Err()
	})
	if row == nil {
		return failedRow(ctx, err)
	}
	return row
}

// reads reports whether a text is one statement of a kind that can leave its branch a reader.
func reads(text string) bool {
	switch first, _ := pgbranch.FirstWord(text); first {
	case "SELECT", "SHOW", "VALUES", "TABLE", "WITH":
		return !pgbranch.Several(text)
	}
	return false
}

// Release implements branches.Connection. The pool keeps the connection only if it is idle outside
// of any transaction.
//
// If rows are open, even without anything left to read, database/sql waits for them: the end of
// their context closes them. If a panic interrupted a query it would wait indefinitely, because its
// own lock stays locked; the pool has lost a connection then.
func (r released) Release(usable bool) {
	b := r.b
	defer b.session.free()
	giveBack := b.discard
	if !usable {
		b.session.Cut()
	} else if s := b.session.State(); !s.Closed && s.Transaction == branches.Ended {
		giveBack = func() { _ = b.conn.Close() }
	}
	for _, end := range b.ends {
		end()
	}
	switch {
	case b.querying:
		return
	case len(b.ends) == 0:
		giveBack()
		return
	}
	given := make(chan struct{})
	go func() {
		defer close(given)
		giveBack()
	}()
	late := time.NewTimer(patience)
	defer late.Stop()
	select {
	case <-given:
	case <-late.C:
		// A goroutine is reading the rows at this moment, and will find them closed.
		b.session.Cut()
	}
}

// discard closes the connection instead of giving it back to its pool.
func (b *branch) discard() {
	// The error is the one that was asked for: it makes the pool close the connection.
	_ = b.conn.Raw(func(any) error { return driver.ErrBadConn })
	_ = b.conn.Close()
}

// Watch lets the transaction's other branches know what this one holds, at PostgreSQL.
func (b *branch) Watch() *lockwatch.Watch {
	if s, ok := b.session.(*postgresSession); ok {
		return &s.Watch
	}
	return nil
}

// Seat does the same at MariaDB.
func (b *branch) Seat() *lockwatch.Seat {
	if s, ok := b.session.(*maria); ok {
		return &s.seat
	}
	return nil
}

var (
	_ client.OwnedBranch    = (*branch)(nil)
	_ client.IsolatedBranch = (*branch)(nil)
)

// Prepare implements client.Branch.
func (b *branch) Prepare(ctx context.Context, name txn.Name) client.Ending {
	return b.End(ctx, func() client.Ending { return b.session.prepare(ctx, name, b.Owner) })
}
