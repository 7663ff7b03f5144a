package sqltx

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/lockwatch"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/client/internal/xa"
	"github.com/gavel-tx/gavel/internal/mysql/rowwatch"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// mariaSession is a branch's session at MariaDB or MySQL. Package xabranch runs the XA statements
// directly on conn. The application's statements reach conn through a proxyConn.
type mariaSession struct {
	runner
	db    *DB
	conn  *sql.Conn
	proxy *proxyConn
	// proxyPool is a pool whose only connection is proxy.
	proxyPool *sql.DB
	xa        *xabranch.Branch
	readOnly  bool
	grant     xa.Grant
	// delegate is set if xa belongs to a delegate.
	delegate *delegate
	// isReusable is true if the branch has ended, and the pool may keep the connection.
	isReusable bool
	// isAttached is true while the prepared branch keeps the connection.
	isAttached bool
	// unjudged is the last statement's error, until judgeError has found its effect.
	unjudged error
	// boundaries has the result of CountEndsSQL before the first CALL, or is empty.
	boundaries string
	// needsKill is true if the connection was closed while a statement ran.
	needsKill bool
	// ctx carries the transaction and is never cancelled.
	ctx context.Context
	// seat reports slow statements to the coordinator for deadlock detection.
	seat lockwatch.Seat
}

func beginMaria(
	ctx context.Context, db *DB, conn *sql.Conn, o beginOptions,
) (session, error) {
	if err := conn.Raw(checkMySQL); err != nil {
		return nil, err
	}
	var b *xabranch.Branch
	d, err := beginDelegate(ctx, db, conn, o)
	if d != nil {
		b = d.Branch
	} else if err == nil {
		b, err = beginXA(ctx, db, conn, &o)
	}
	if err != nil {
		return nil, err
	}
	s := &mariaSession{db: db, conn: conn, proxy: newProxyConn(conn), xa: b, readOnly: o.ReadOnly,
		delegate: d, grant: o.grant, ctx: context.WithoutCancel(ctx)}
	s.seat = lockwatch.Seat{Resource: db.resource, Session: uint32(b.Session()), Since: time.Now(),
		Cancel: s.cancelStatement}
	s.proxyPool = sql.OpenDB(staticConnector{conn: s.proxy})
	if s.runner, err = s.proxyPool.Conn(ctx); err != nil {
		s.cleanUp()
		return nil, err
	}
	return s, nil
}

func (o beginOptions) xaOptions(db *DB) xabranch.BeginOptions {
	return xabranch.BeginOptions{Isolation: xabranch.Isolation(o.Level), ReadOnly: o.ReadOnly,
		Timeout: o.grant.Timeout, Cache: db.places}
}

func beginXA(
	ctx context.Context, db *DB, conn *sql.Conn, o *beginOptions,
) (b *xabranch.Branch, err error) {
	if !o.isEnlisted {
		if o.grant, err = xa.Enlist(ctx, true); err != nil {
			return nil, fmt.Errorf("begin a branch: %w", err)
		}
	}
	if o.grant.IsOrdinary {
		return xabranch.BeginOrdinary(ctx, conn, o.xaOptions(db))
	}
	b, err = xabranch.Begin(ctx, conn, o.grant.Name, o.xaOptions(db))
	if err == nil && !o.ReadOnly && !b.CanCommitOnePhase() {
		_, err = xa.Enlist(ctx, false)
	}
	return b, err
}

// checkMySQL rejects drivers other than go-sql-driver. Only that driver's errors show how a branch
// ended.
func checkMySQL(conn any) error {
	if _, pkg := innermostType(conn); pkg != reflect.TypeFor[mysql.MySQLDriver]().PkgPath() {
		return wrongDriverError(conn, useMySQL)
	}
	return nil
}

// State implements branches.Connection.
func (s *mariaSession) State() branches.State {
	if s.isReusable {
		return branches.State{Transaction: branches.Ended}
	}
	busy, err := s.proxy.takeRowsState()
	s.Note(err)
	state := branches.State{Busy: busy, Transaction: branches.Running, JudgesErrors: true}
	if s.xa.Failed() != nil {
		state.Transaction = branches.Failed
	}
	if !busy {
		state.Closed = !s.proxy.isAlive()
	}
	return state
}

// Note implements branches.Reporter. MariaDB lets a transaction continue after a statement failed,
// so judgeError decides whether the branch has failed.
func (s *mariaSession) Note(err error) (fromServer bool) {
	s.unjudged = cmp.Or(s.unjudged, err)
	return xabranch.Number(err) != 0
}

// judgeError returns the error that has failed the branch, if any. It asks the server only when the
// application continues after an error, because rows may be open until then.
func (s *mariaSession) judgeError(ctx context.Context) error {
	if s.unjudged != nil {
		ctx, end := s.proxy.withStop(ctx)
		defer end()
		checkErr := s.checkCalls(ctx) // It must not count the SET that FailIfEnded sends.
		s.xa.FailIfEnded(ctx, s.unjudged)
		s.xa.Fail(checkErr)
		s.unjudged = nil
	}
	return s.xa.Failed()
}

func (s *mariaSession) statementError() error { return cmp.Or(s.xa.Failed(), s.unjudged) }

func (s *mariaSession) admitStatement(ctx context.Context, text string) error {
	if readsDiagnostics(text) {
		return nil // The check would replace the diagnostics, and the statement changes nothing.
	}
	if err := s.judgeError(ctx); err != nil {
		return fmt.Errorf("sqltx: an earlier error has ended the transaction: %w", err)
	}
	if err := s.runGuard(ctx, text, s.xa.OverrideChecks); err != nil {
		return err
	}
	if err := s.admitToBranch(ctx, text); err != nil {
		return err
	}
	return s.runGuard(ctx, text, s.xa.GuardChecks)
}

// runGuard fails the branch after an error.
func (s *mariaSession) runGuard(
	ctx context.Context, text string, guard func(context.Context, string) error,
) error {
	ctx, end := s.proxy.withStop(ctx)
	defer end()
	if err := guard(ctx, text); err != nil {
		s.xa.Fail(err)
		return err
	}
	return nil
}

// admitToBranch refuses or watches a statement that may end the transaction.
func (s *mariaSession) admitToBranch(ctx context.Context, text string) error {
	if s.delegate != nil {
		return s.admitToDelegate(ctx, text)
	}
	if s.grant.IsOrdinary && xabranch.MayEnd(text) {
		client.Fail(s.ctx, xa.ErrOrdinary)
		return xa.ErrOrdinary
	}
	return s.watchProcedures(ctx, text)
}

// readsDiagnostics reports whether text is a single SHOW WARNINGS, SHOW ERRORS or SHOW COUNT(*).
func readsDiagnostics(text string) bool {
	first, rest := pgbranch.FirstWord(text)
	if first != "SHOW" || pgbranch.Several(text) {
		return false
	}
	second, _ := pgbranch.FirstWord(rest)
	return second == "WARNINGS" || second == "ERRORS" || second == "COUNT"
}

func (s *mariaSession) watchStatement(f func() error) error { return s.watch(false, f) }

// watchRowInsert implements rowwatch.Func.
func (s *mariaSession) watchRowInsert(
	ctx context.Context, insert func(context.Context) error,
) error {
	ctx, end := s.proxy.withStop(ctx)
	defer end()
	return s.watch(true, func() error { return insert(ctx) })
}

func (s *mariaSession) watch(isEnding bool, f func() error) (err error) {
	s.seat.Run(s.ctx, isEnding, func() { err = f() })
	s.needsKill = s.needsKill || err != nil && !s.proxy.isAlive()
	return err
}

func (s *mariaSession) hasOpenRows() bool {
	s.proxy.mu.Lock()
	defer s.proxy.mu.Unlock()
	return s.proxy.mu.hasOpenRows
}

func (s *mariaSession) clearFailure() { s.xa.Restored() }

// Advise implements branches.Reporter.
func (s *mariaSession) Advise(r client.Review) client.Review {
	r.Advice = s.lockWaitAdvice()
	return r
}

// The server's error numbers for a lock wait timeout, and for a statement that XA does not allow.
const errnoLockWaitTimeout, errnoWrongXAState = 1205, 1399

// isRefusedByXA reports whether the statement would have run in an ordinary transaction.
func isRefusedByXA(err error) bool { return xabranch.Number(err) == errnoWrongXAState }

// lockWaitAdvice returns a hint if a timed-out statement may have waited for another branch of the
// same transaction. A longer timeout cannot help in that case. The hint is a guess, because listing
// locks needs the PROCESS privilege, which applications do not otherwise need.
func (s *mariaSession) lockWaitAdvice() string {
	err := s.statementError()
	if xabranch.Number(err) != errnoLockWaitTimeout && !errors.Is(err, context.DeadlineExceeded) {
		return ""
	}
	for _, p := range client.PeersFrom(s.ctx).Branches {
		b, ok := p.(*branch)
		if !ok {
			continue
		}
		if other, ok := b.session.(*mariaSession); ok && other != s && other.xa.Beside(s.xa) {
			return "perhaps another call of this transaction holds the row until the transaction " +
				"ends: its branch at " + other.db.resource + " is on the same server"
		}
	}
	return ""
}

// Explain implements branches.Reporter.
func (s *mariaSession) Explain(err error) client.Ending {
	failed := s.statementError()
	e := client.Ending{Standing: txn.StandingRolledBack, Reason: err.Error(), Err: err}
	if failed != nil && branches.IsUnexplained(err) {
		e.Reason += ": " + failed.Error()
		e.Err = errors.Join(err, failed)
	}
	e.SQLState = xabranch.SQLState(e.Err)
	if retryable, ok := errors.AsType[retryableError](e.Err); ok {
		e.SQLState = retryable.SQLState()
	}
	if e.Advice = s.lockWaitAdvice(); e.Advice != "" {
		e.Reason += ": " + e.Advice
	}
	return e
}

// Cut implements branches.Connection. It ends the running statement and the open rows, which closes
// their connection.
func (s *mariaSession) Cut() { s.proxy.stop() }

func (s *mariaSession) cleanUp() {
	s.proxy.stop()
	// Open rows do not delay this call, because proxyConn.Close does nothing.
	_ = s.proxyPool.Close()
	if s.needsKill {
		s.endSession()
	}
}

// Reader implements branches.Ender. Only a READ ONLY branch is known not to have written.
func (s *mariaSession) Reader(context.Context, bool) (bool, error) { return s.readOnly, nil }

func (s *mariaSession) identityError() error { return xabranch.ErrIdentity }

func (s *mariaSession) prepare(
	ctx context.Context, _ txn.Name, _ txn.Owner, expect txn.Identity,
) client.Ending {
	_ = s.judgeBeforeEnd(ctx) // Prepare votes No after a failure.
	ctx = rowwatch.NewContext(ctx, s.watchRowInsert)
	v := s.xa.Prepare(ctx, xabranch.PrepareOptions{Expect: expect, Experimental: s.db.experimental,
		KeepConnection: true})
	s.isAttached = s.xa.IsAttached() && s.grant.MayStayAttached
	s.isReusable = v.Vote == txn.VoteYes && !s.xa.IsAttached()
	return endingOf(v)
}

func endingOf(v xabranch.Verdict) client.Ending {
	return postgres.Ending(pgbranch.Verdict{Vote: v.Vote, Evidence: v.Evidence, Reason: v.Reason,
		SQLState: v.SQLState, Err: v.Err})
}

// Commit implements branches.Ender. For a read-only branch, a rollback is equivalent to a commit.
func (s *mariaSession) Commit(ctx context.Context, _ bool) client.Ending {
	standing, err := txn.StandingRolledBack, s.judgeBeforeEnd(ctx)
	if s.readOnly || err != nil && s.delegate != nil {
		s.settleHiddenCommit(ctx)
		err = errors.Join(err, s.rollBackXA(ctx))
	} else {
		standing, err = s.xa.CommitOnePhase(ctx)
		s.isReusable = true // Otherwise CommitOnePhase has closed the connection.
	}
	switch {
	case err == nil:
		return client.Ending{Standing: txn.StandingCommitted}
	case standing == txn.StandingUnknown:
		return client.Ending{Standing: standing, Err: err, SQLState: xabranch.SQLState(err)}
	}
	return s.Explain(err)
}

// Ask implements branches.Ender. A commit in one phase writes no row that could prove it.
func (s *mariaSession) Ask(_ context.Context, e client.Ending) client.Ending { return e }

// RollBack implements branches.Ender.
func (s *mariaSession) RollBack(ctx context.Context) {
	s.settleHiddenCommit(ctx)
	_ = s.rollBackXA(ctx)
}

// rollBackXA rolls the branch back. After an error the connection is closed, which makes the server
// roll back.
func (s *mariaSession) rollBackXA(ctx context.Context) error {
	err := s.xa.Rollback(ctx)
	s.isReusable = err == nil
	return err
}

// mariaControlKeyword returns the first word of a transaction control statement, or "" for other
// SQL. It is not a safeguard: within a branch, the server rejects all such statements except XA.
func mariaControlKeyword(text string) string {
	first, rest := pgbranch.FirstWord(text)
	second, rest := pgbranch.FirstWord(rest)
	switch first {
	case "COMMIT", "XA":
		return first
	case "BEGIN":
		if second != "NOT" { // BEGIN NOT ATOMIC is a block
			return first
		}
	case "START":
		if second == "TRANSACTION" {
			return first
		}
	case "ROLLBACK":
		if second == "WORK" {
			second, _ = pgbranch.FirstWord(rest)
		}
		if second != "TO" {
			return first
		}
	}
	return ""
}
