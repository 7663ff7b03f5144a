package pgxtx

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgopening"
)

// anyRows is for a statement that may affect any number of rows.
const anyRows = -1

// Limits on a branch's queue and on a connection's cache of prepared statements. A statement beyond
// them runs immediately. The whole queue is written before the first response is read, so it must
// fit into the socket buffers. Otherwise client and server could both block on writing.
const (
	maxQueued        = 64
	maxQueuedBytes   = 32 << 10
	maxPreparedTexts = 256
)

// Queue runs a statement at the end of the transaction of ctx. Its result is not available. It is
// sent with the statements queued before it in the packet that prepares the branch, which saves a
// round trip. If all statements of the branch are queued, the branch is a single round trip. If the
// statement fails, the transaction rolls back, and InTx returns the error.
//
// INSERT, UPDATE, DELETE and MERGE without RETURNING are queued; any other statement runs
// immediately. So does a statement beyond 64 statements or 32 KiB of arguments at a branch, and one
// on a connection that cannot keep another prepared statement, or after [DB.Begin]. The first use
// of a statement on a connection costs a round trip, in which the server checks it.
//
// The statements of a branch run in the order in which they were given: every other method runs the
// queued ones first, except LargeObjects and Conn of a pgx.Tx. The arguments are encoded when Queue
// returns.
//
// With client.GlobalIsolation, a queued statement sees all that the transaction had seen before
// Queue. But it takes its locks only when it runs, so they guard nothing at other databases.
func (db *DB) Queue(ctx context.Context, sql string, args ...any) error {
	return db.queueOrExec(ctx, anyRows, sql, args)
}

// QueueExactly is [DB.Queue] for a statement that must affect exactly the given number of rows:
// with any other number the transaction rolls back, and the error that InTx returns wraps
// [ErrRows].
func (db *DB) QueueExactly(ctx context.Context, rows int64, sql string, args ...any) error {
	if rows < 0 {
		err := fmt.Errorf("pgxtx: %s: a statement cannot affect %d rows", db.resource, rows)
		client.Fail(ctx, err)
		return err
	}
	return db.queueOrExec(ctx, rows, sql, args)
}

// ErrRows is wrapped by the error of a transaction that rolled back because a statement of
// QueueExactly affected another number of rows.
var ErrRows = pgbranch.ErrRows

// ErrQueued is wrapped by the error of a statement that was not run because a statement queued
// before it has failed. That error is wrapped too.
var ErrQueued = errors.New("pgxtx: a statement that was queued before has failed")

func (db *DB) queueOrExec(ctx context.Context, rows int64, sql string, args []any) error {
	b, err := db.joinBranch(ctx)
	if err != nil {
		return err
	}
	if err := (&tx{b: b}).acquire(ctx, newStatement(sql, args)); err != nil {
		return err
	}
	isQueued := false
	var tag pgconn.CommandTag
	b.useConn(func() {
		if isQueued, err = b.tryQueue(ctx, rows, sql, args); isQueued || err != nil {
			return
		}
		// Keep holding the connection: the branch must not end before the row count is checked.
		if tag, err = (&tx{b: b}).flushAndExec(ctx, sql, args); err == nil {
			err = pgbranch.Count(tag, rows)
		}
	})
	if isQueued {
		b.finishStatement(nil)
		b.Leave()
	} else {
		b.releaseConn(tag, err)
	}
	return err
}

// tryQueue queues a statement if possible. The caller holds the connection.
func (b *branch) tryQueue(ctx context.Context, rows int64, sql string, args []any) (bool, error) {
	if !b.mode.usesPrepared || !b.canPipeline(sql, args) || !isQueueable(sql) ||
		len(b.queue) == maxQueued || b.helpers.HasLent() {
		return false, nil
	}
	if err := b.server.Before(ctx, sql); err != nil {
		return false, err
	}
	d, err := b.prepareCached(ctx, sql)
	// Rows would have to be read while other statements are sent.
	if d == nil || err != nil || len(d.Fields) > 0 {
		return false, err
	}
	var q pgx.ExtendedQueryBuilder
	if err := q.Build(b.conn.Conn().TypeMap(), d, args); err != nil {
		return false, fmt.Errorf("pgxtx: %s: queue a statement: %w", b.db.resource, err)
	}
	bytes := b.queuedBytes
	for _, p := range q.ParamValues {
		bytes += len(p)
	}
	if bytes > maxQueuedBytes {
		return false, nil
	}
	b.queuedBytes = bytes
	b.queue = append(b.queue, pgbranch.Work{Statement: d.Name, Parameters: q.ParamValues,
		Formats: q.ParamFormats, Exactly: rows})
	b.checksRowCount = b.checksRowCount || rows != anyRows
	b.MarkWritten()
	return true, nil
}

// isQueueable reports whether a statement may be queued. It must not affect how later statements
// are parsed, or switch the protocol as COPY does.
func isQueueable(sql string) bool {
	switch first, _ := pgbranch.FirstWord(sql); first {
	case "INSERT", "UPDATE", "DELETE", "MERGE":
		return true
	}
	return false
}

// preparedTextsKey is the CustomData key for the statements that Queue has prepared. They bypass
// pgx's cache, because pgx would keep using a statement whose result type a schema change has
// invalidated.
const preparedTextsKey = "github.com/gavel-tx/gavel/client/pgxtx.texts"

func (b *branch) preparedTexts() map[string]*pgconn.StatementDescription {
	texts, _ := b.pgConn().CustomData()[preparedTextsKey].(map[string]*pgconn.StatementDescription)
	if texts == nil {
		texts = map[string]*pgconn.StatementDescription{}
		b.pgConn().CustomData()[preparedTextsKey] = texts
	}
	return texts
}

// prepareCached prepares sql once per connection. It returns nil if the cache is full.
func (b *branch) prepareCached(
	ctx context.Context, sql string,
) (*pgconn.StatementDescription, error) {
	texts := b.preparedTexts()
	if d, known := texts[sql]; known || len(texts) == maxPreparedTexts {
		return d, nil
	}
	d, err := b.pgConn().Prepare(ctx, "gavel_queued_"+strconv.Itoa(len(texts)), sql, nil)
	if err == nil {
		texts[sql] = d
	}
	return d, err
}

// flushQueue runs the queued statements. The caller holds the connection, and has checked that the
// branch may continue.
func (b *branch) flushQueue(ctx context.Context) error {
	if len(b.queue) == 0 {
		return nil
	}
	work := b.queue
	b.clearQueue()
	if err := b.ensureBegun(ctx, pgopening.Query); err != nil {
		return err
	}
	err := pgbranch.Do(ctx, b.pgConn(), work)
	if isStaleStatement(pgbranch.SQLState(err)) {
		b.closeConn(ctx)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrQueued, err)
	}
	return nil
}

// isStaleStatement reports whether an error may come from a statement that was prepared before its
// table was changed, or that the server no longer has. The error would recur on the same
// connection.
func isStaleStatement(code string) bool {
	return code == postgres.StatementLost || code == "0A000" || strings.HasPrefix(code, "42")
}

func (b *branch) clearQueue() { b.queue, b.queuedBytes, b.checksRowCount = nil, 0, false }
