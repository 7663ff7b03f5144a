package pgxtx

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/helpers"
	"github.com/gavel-tx/gavel/client/internal/lockwatch"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// branch is a transaction's branch at one database. The fields belong to the goroutine that holds
// the connection, or has ended the branch.
type branch struct {
	branches.Branch
	db        *DB
	conn      *pgxpool.Conn
	server    postgres.Session
	beginOpts pgbranch.BeginOptions
	mode      connMode
	helpers   helpers.Session
	// hookInputs does not change after the branch has opened.
	hookInputs hookInputs
	// statement has acquired the connection, and was not reported to helpers yet. It may be nil.
	statement *helpers.Statement
	// savepointCount counts the calls of Begin on a pgx.Tx.
	savepointCount atomic.Uint64
	// queue holds statements until the next immediate statement or the end of the branch.
	// checksRowCount is true if a queued statement has an expected row count.
	queue          []pgbranch.Work
	queuedBytes    int
	checksRowCount bool
	// workDone: Work or CheckDelegate has begun the branch and run the queue. workFailure is the
	// verdict if Work failed.
	workDone    bool
	workFailure *pgbranch.Verdict
	// whyPrepared is as in [pgbranch.PrepareOptions].
	whyPrepared string
	// deallocated: the connection has lost the statements that the application had prepared on it,
	// and is closed after this branch.
	deallocated bool
	// wroteOutbox is true if the branch has written a notification or message to the outbox.
	wroteOutbox atomic.Bool
	// hasLargeObjects is true if the application has handles that use pgx's Tx directly.
	hasLargeObjects atomic.Bool
	// failTx makes the transaction roll back, for an error that no call can return.
	failTx func(error)
	// reading is nil unless the branch was opened with a snapshot, as by ReadTx.
	reading *postgres.Reading

	begun struct {
		sync.Mutex
		// tx is nil before the branch has begun.
		tx pgx.Tx
	}
}

// session implements branches.Session for a branch.
type session struct {
	*postgres.Session
	b *branch
}

// newBranch creates a branch on a connection. Nothing is sent.
func newBranch(ctx context.Context, db *DB, conn *pgxpool.Conn, mode connMode) *branch {
	b := &branch{db: db, conn: conn, mode: mode, failTx: func(err error) { client.Fail(ctx, err) }}
	b.server = postgres.Session{Ready: mode.usesPrepared, Lend: db.withPoolConn, Send: b.endTx,
		Pgx: conn.Conn(), Use: func(f func(*pgconn.PgConn) error) error { return f(b.pgConn()) }}
	b.Session = session{&b.server, b}
	b.helpers.Init(helpers.Config{Branch: &b.Branch, Driver: helperDriver{b}, Catalog: &db.catalog,
		Postgres: &b.server, Controls: pgbranch.Controls})
	return b
}

func (b *branch) pgConn() *pgconn.PgConn { return b.conn.Conn().PgConn() }

// closeConn closes the connection, and the pool replaces it.
func (b *branch) closeConn(ctx context.Context) { _ = b.conn.Conn().Close(ctx) }

// acquireConn takes the connection for this package's own work.
func (b *branch) acquireConn() error { return b.Enter(pgbranch.Controls) }

// acquireFor takes the connection for a statement of the application.
func (b *branch) acquireFor(ctx context.Context, st *helpers.Statement) error {
	if err := b.helpers.Enter(ctx, st); err != nil {
		return err
	}
	b.statement = st
	if !st.IsPrepare && slices.ContainsFunc(st.Texts, isQueueable) {
		b.MarkWritten() // The statement counts as a write even while it waits for a lock.
	}
	if slices.ContainsFunc(st.Texts, pgbranch.Several) {
		// Multi-statement SQL may end the transaction and begin another with a different XID.
		b.MarkWritten()
		b.server.Mark = pgbranch.Mark{}
	}
	return nil
}

// useConn runs f with the connection that acquireConn, acquireFor or Resume took.
func (b *branch) useConn(f func()) {
	b.server.Watch.Begin()
	defer b.server.Watch.End()
	b.helpers.Use(f)
}

// finishStatement reports the result of the statement that has acquired the connection.
func (b *branch) finishStatement(err error) {
	if st := b.statement; st != nil {
		b.statement = nil
		b.helpers.Finish(st, err)
	}
}

// releaseConn records a statement's result and releases the connection.
func (b *branch) releaseConn(tag pgconn.CommandTag, err error) {
	b.finishStatement(err)
	b.recordResult(tag, err)
	b.Leave()
}

func (b *branch) recordResult(tag pgconn.CommandTag, err error) {
	b.RecordStatement(err, err != nil || !(tag.Select() || tag.String() == "SHOW"))
}

// State implements branches.Connection.
func (s session) State() branches.State {
	if s.b.workFailure != nil {
		// The transaction has ended, and Decide reports the failure.
		return branches.State{}
	}
	state := s.Session.State()
	if s.b.pgxTx() == nil {
		state.Transaction = branches.Unsent
	}
	return state
}

// Release implements branches.Connection. The pool keeps the connection only if it is idle outside
// of any transaction, and otherwise closes it.
func (s session) Release(usable bool) {
	s.Watch.Stop()
	if !usable {
		s.Cut()
	}
	if !usable || s.b.deallocated { // The pool would keep an idle connection whose socket is cut.
		s.b.closeConn(context.Background())
	}
	s.b.conn.Release()
}

// Reader implements branches.Ender.
func (s session) Reader(ctx context.Context, wrote bool) (bool, error) {
	if !wrote && s.b.pgxTx() == nil {
		return true, nil
	}
	return s.Session.Reader(ctx, wrote)
}

// Commit implements branches.Ender.
func (s session) Commit(ctx context.Context, wrote bool) client.Ending {
	if s.b.pgxTx() == nil && len(s.b.queue) == 0 {
		return client.Ending{Standing: txn.StandingCommitted} // Nothing was ever sent.
	}
	s.Watch.Begin()
	if err := s.b.flushQueue(ctx); err != nil {
		s.RollBack(ctx)
		return s.Explain(err)
	}
	if s.b.wroteOutbox.Load() {
		if _, err := s.b.pgxTx().Exec(ctx, pgbranch.WakeOutbox); err != nil {
			s.RollBack(ctx)
			return s.Explain(err)
		}
	}
	e := s.Session.Commit(ctx, wrote)
	s.b.db.recordStatementLoss(e.SQLState)
	return e
}

// endTx commits or rolls back. pgx has no Tx if Work began the transaction, or if BEGIN took effect
// only in part.
func (b *branch) endTx(ctx context.Context, commit bool) error {
	switch tx := b.pgxTx(); {
	case tx == nil && b.workDone && !commit:
		return b.pgConn().Exec(ctx, "ROLLBACK").Close()
	case tx == nil:
		return errNotBegun
	case commit:
		return b.sendCommit(ctx)
	default:
		return tx.Rollback(ctx)
	}
}

func (b *branch) sendCommit(ctx context.Context) error {
	endTrace := b.traceQuery(ctx, pgx.TraceQueryStartData{SQL: "commit"})
	err := postgres.SendCommit(ctx, b.pgConn())
	endTrace(pgbranch.Verdict{Err: err})
	if b.hasLargeObjects.Load() {
		// The handles must not reach the connection's next user. With a cancelled context, Commit
		// closes pgx's Tx, sends nothing, and returns the context's error.
		cancelled, cancel := context.WithCancel(ctx)
		cancel()
		_ = b.pgxTx().Commit(cancelled)
	}
	return err
}

// Watch exposes the branch's lock watch to the transaction's other branches.
func (b *branch) Watch() *lockwatch.Watch { return &b.server.Watch }

// setUpWatcher is for a transaction that is serializable across databases.
func (b *branch) setUpWatcher(ctx context.Context, isMarked bool) error {
	// A pipelined BEGIN takes the snapshot too, but lacks the savepoint of a read-only branch.
	b.mode.separateBegin = b.mode.separateBegin || b.beginOpts.ReadOnly
	err := b.server.SetUpWatcher(ctx, &b.db.watchers, b.db.configureConn, isMarked)
	b.SetWatcher(b.server.Serializable, b.protectReads, b.server.CheckReads)
	return err
}

// protectReads runs the queued statements first, because they may read.
func (b *branch) protectReads(ctx context.Context) error {
	b.server.Watch.Begin()
	defer b.server.Watch.End()
	if err := b.ensureBegun(ctx); err != nil {
		return err
	}
	if err := b.flushQueue(ctx); err != nil {
		return err
	}
	return b.server.Protect(ctx)
}

// Review implements client.Branch.
func (b *branch) Review(ctx context.Context) client.Review {
	r := b.Branch.Review(ctx)
	r.Unsure = r.Finding == client.FoundWriter && b.checksRowCount
	return r
}

var (
	_ client.OwnedBranch    = (*branch)(nil)
	_ client.FencedBranch   = (*branch)(nil)
	_ client.IsolatedBranch = (*branch)(nil)
)

// Fenced implements client.FencedBranch.
func (*branch) Fenced() bool { return true }

// Prepare implements client.Branch.
func (b *branch) Prepare(ctx context.Context, name txn.Name) client.Ending {
	traced := pgx.TraceQueryStartData{SQL: "PREPARE TRANSACTION $1",
		Args: []any{name.String()}}
	prepare := func(expect txn.Identity) client.Ending {
		return b.endWithVote(ctx, traced, func(opts pgbranch.PrepareOptions) pgbranch.Verdict {
			opts.Expect = expect
			return b.server.SendPrepare(ctx, b.pgConn(), name, opts)
		})
	}
	return b.PrepareAtRegistered(ctx, b.db.prepareOpts.Expect, pgbranch.ErrIdentity, prepare)
}

// endWithVote ends the branch by one message, which also runs the queued statements.
func (b *branch) endWithVote(
	ctx context.Context, traced pgx.TraceQueryStartData,
	send func(pgbranch.PrepareOptions) pgbranch.Verdict,
) client.Ending {
	return b.End(ctx, func() client.Ending {
		return b.server.Vote(ctx, b.newSender(ctx, traced, send))
	})
}

// newSender returns a function that traces send, and closes a connection with stale statements.
func (b *branch) newSender(
	ctx context.Context, traced pgx.TraceQueryStartData,
	send func(pgbranch.PrepareOptions) pgbranch.Verdict,
) func(*pgconn.PgConn) pgbranch.Verdict {
	opts := b.prepareOptions()
	return func(*pgconn.PgConn) pgbranch.Verdict {
		endTrace := b.traceQuery(ctx, traced)
		v := send(opts)
		if opts.Begin != nil && v.Err != nil {
			v.Err = b.db.fences.Explain(v.Err, b.beginOpts)
		}
		endTrace(v)
		b.db.recordStatementLoss(v.SQLState)
		if v.SQLState == postgres.StatementLost ||
			len(b.queue) > 0 && isStaleStatement(v.SQLState) {
			b.closeConn(ctx)
		}
		return v
	}
}

// prepareOptions returns the options for PREPARE, including the queued statements.
func (b *branch) prepareOptions() pgbranch.PrepareOptions {
	opts := b.db.prepareOpts
	opts.Ready, opts.Work, opts.Owner = b.mode.usesPrepared, b.queue, b.Owner
	opts.Mark, opts.WhyPrepared = b.server.Mark, b.whyPrepared
	if b.pgxTx() == nil && !b.workDone {
		opts.Begin = &b.beginOpts
	}
	return opts
}
