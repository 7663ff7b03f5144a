package xabranch

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
	"github.com/gavel-tx/gavel/internal/mysql/rowwatch"
	"github.com/gavel-tx/gavel/txn"
)

// Branch is a branch that runs on one connection, which must not be used otherwise until the branch
// has ended. It must not be used concurrently.
type Branch struct {
	conn *sql.Conn
	name txn.Name
	// place is the server and database at Begin. setupErr is set if gavel's tables were unusable.
	place    Place
	setupErr error
	// failed is the first error of a statement.
	failed error
	ended  bool
	bulk   bulkState
	// isOrdinary is true for a transaction without XA. A [Delegate] is unnamed until it has its
	// user lock, and has passed its guard once that savepoint is released.
	isOrdinary, isUnnamed, hasPassedGuard bool
	// hasPendingLevel is true if FailIfEnded has set the level of the session's next transaction.
	hasPendingLevel bool
	// preparedAt is when XA PREPARE or the marker was sent. isAttached is true until
	// FinishAttached.
	preparedAt time.Time
	isAttached bool
}

// Name returns the branch's prepared name.
func (b *Branch) Name() txn.Name { return b.name }

// Session returns the CONNECTION_ID() of the branch's connection.
func (b *Branch) Session() uint64 { return b.place.session }

// Beside reports whether another branch began at the same server.
func (b *Branch) Beside(other *Branch) bool {
	return b.place.system != 0 && b.place.system == other.place.system &&
		b.place.serverID == other.place.serverID
}

// Exec runs a statement of the application in the branch. If it fails, the branch can no longer be
// prepared.
func (b *Branch) Exec(ctx context.Context, statement string, args ...any) (sql.Result, error) {
	var r sql.Result
	err := b.admitText(ctx, statement)
	if err == nil {
		r, err = b.conn.ExecContext(ctx, statement, args...)
	}
	err = Explain(err)
	b.Fail(err)
	return r, err
}

// Query is like Exec, for a statement that returns rows. Pass any error from reading or closing the
// rows to [Branch.Fail]. Close the rows before the next statement.
func (b *Branch) Query(ctx context.Context, statement string, args ...any) (*sql.Rows, error) {
	var rows *sql.Rows
	err := b.admitText(ctx, statement)
	if err == nil {
		rows, err = b.conn.QueryContext(ctx, statement, args...)
	}
	err = Explain(err)
	b.Fail(err)
	return rows, err
}

// Fail records a failed statement, so the branch votes No even if the application ignores the
// error. A nil error has no effect.
func (b *Branch) Fail(err error) {
	if b.failed == nil {
		b.failed = err
	}
}

// FailIfEnded is like [Branch.Fail], unless the server confirms that it has undone only the failed
// statement. Call it before the next statement. After a failure, send no further statement.
func (b *Branch) FailIfEnded(ctx context.Context, err error) {
	if err == nil || b.failed != nil {
		return
	}
	if !slices.Contains(branchsql.Fatal, Number(err)) {
		probeErr := exec(ctx, b.conn, branchsql.CheckIdle)
		if Number(probeErr) == numInTransaction {
			b.failed = b.checkBulkGuard(ctx, err)
			return
		}
		b.hasPendingLevel = true
		if Broken(probeErr) && !Broken(err) {
			// The application may have handled err, and would take it for the new cause.
			err = fmt.Errorf("%w, after a statement had failed with: %v", probeErr, err)
		} else {
			err = errors.Join(err, probeErr)
		}
	}
	b.failed = err
}

// Failed returns the first recorded statement error, or nil.
func (b *Branch) Failed() error { return b.failed }

// Restored clears the recorded failure. Call it after a rollback to a savepoint that precedes the
// failure. An error that aborts the whole transaction, such as a deadlock, leaves no savepoints.
func (b *Branch) Restored() { b.failed = nil }

// Rollback rolls the branch back. On success the connection remains usable. On error it is closed,
// and the server rolls the branch back when it detects the disconnect. The error is [ErrMoved] or
// [ErrPooled] if the connection's database or session has changed since Begin. In that case,
// earlier results may have come from the wrong database.
func (b *Branch) Rollback(ctx context.Context) error {
	if b.ended {
		return nil
	}
	b.ended = true
	var err error
	if !b.isOrdinary {
		err = b.rollBackXA(ctx)
	}
	if err == nil && (b.isOrdinary || b.hasPendingLevel) {
		err = exec(ctx, b.conn, branchsql.Rollback)
	}
	if err == nil {
		err = b.unlockSession(ctx)
	}
	if err != nil {
		Discard(b.conn)
		return fmt.Errorf("xabranch: roll back %s: %w", b.name, err)
	}
	return nil
}

func (b *Branch) rollBackXA(ctx context.Context) error {
	// XA END fails for a branch that the server has marked as rolled back, or that is IDLE already.
	// XA ROLLBACK still works in those states, so only its error matters.
	if err := exec(ctx, b.conn, "XA END "+xidLiteral(b.name)); Broken(err) {
		return err
	}
	err := exec(ctx, b.conn, "XA ROLLBACK "+xidLiteral(b.name))
	if Number(err) == numNoTA { // it has ended already
		return nil
	}
	return err
}

// PrepareOptions configures [Branch.Prepare].
type PrepareOptions struct {
	// Expect, if not zero, is the registered identity. At any other database the branch votes No.
	Expect txn.Identity
	// Experimental allows a MySQL before 8.0.30, which may lose branches in a crash.
	Experimental bool
	// KeepConnection leaves the connection open after Yes. If [Branch.IsAttached] then reports
	// true, the caller must call [Branch.FinishAttached] or [Discard].
	KeepConnection bool
}

// Verdict is the result of [Branch.Prepare]. The vote can be Unknown; see [txn.Vote].
type Verdict struct {
	Vote txn.Vote
	// Evidence is complete if Vote is Yes, and zero otherwise.
	Evidence txn.Evidence
	// Reason says why Vote is not Yes and what to do about it. SQLState is the server's code, if it
	// gave one.
	Reason   string
	SQLState string
	// Err is the error that caused a vote that is not Yes, if there is one.
	Err error
}

// Prepare prepares the branch and votes:
//
//	INSERT INTO gavel.branch         the row that proves the outcome; it also checks the settings
//	XA END; XA PREPARE
//
// The vote depends on the results:
//
//	(yes)       all statements succeeded
//	(swallowed) a statement of the branch had failed, which MariaDB would let pass: No
//	(pooled)    the statements of the connection do not all reach one session: No
//	(unfit)     another database, a server that is read-only, does not sync, logs statements,
//	            or is too old: No
//	(refused)   an error before XA PREPARE, or at it and the branch is not listed after it: No
//	(unsent)    the connection was lost, or ctx ended, before XA PREPARE was sent: No
//	(lost)      anything else, above all a connection lost at XA PREPARE: Unknown
//
// A prepared branch stays attached until its connection closes. So Prepare closes the connection
// after Unknown, after Yes without KeepConnection, and after No unless the server confirmed the
// rollback. The caller must return the connection to its pool in every case. Cancelling ctx during
// a statement closes the connection, but the server may still prepare the branch.
func (b *Branch) Prepare(ctx context.Context, o PrepareOptions) Verdict {
	v := b.writeRow(ctx, o)
	if v.Vote != txn.VoteYes {
		return v
	}
	if err := exec(ctx, b.conn, "XA END "+xidLiteral(b.name)); err != nil {
		return b.voteNoAfterError(ctx, err)
	}
	if ctx.Err() != nil {
		return b.voteNoAfterError(ctx, context.Cause(ctx))
	}
	return b.sendPrepare(ctx, v.Evidence, o.KeepConnection)
}

// writeRow returns Yes with the branch's evidence, or ends the branch and returns No.
func (b *Branch) writeRow(ctx context.Context, o PrepareOptions) Verdict {
	if b.ended {
		return Verdict{Vote: txn.VoteNo, Reason: "the branch has ended before"}
	}
	if b.failed != nil {
		return b.rollbackAndVoteNo(ctx, b.failed, reasonOfFailed(b.failed)) // (swallowed)
	}
	if b.setupErr != nil {
		return b.voteNoAfterError(ctx, b.setupErr)
	}
	number, refusal, err := b.insertRowIfFit(ctx, o)
	switch {
	case errors.Is(refusal, ErrPooled):
		return b.discardAndVoteNo(refusal) // (pooled)
	case refusal != nil:
		return b.rollbackAndVoteNo(ctx, refusal, refusal.Error()) // (unfit)
	case err != nil:
		return b.voteNoAfterError(ctx, err)
	}
	ev := txn.Evidence{XID: number, Identity: b.place.Identity, Position: b.place.Position}
	return Verdict{Vote: txn.VoteYes, Evidence: ev}
}

// insertRowIfFit writes the branch's row, or returns why the branch must not be prepared here. It
// reads the settings only if the settings at Begin were unfit, or the INSERT has failed.
func (b *Branch) insertRowIfFit(
	ctx context.Context, o PrepareOptions,
) (number uint64, refusal, err error) {
	if b.place.checkCanPrepare(o) == nil {
		if number, err = b.insertRow(ctx); err == nil || Broken(err) {
			return number, nil, err
		}
	}
	now, readErr := About(ctx, b.conn)
	if readErr != nil {
		return 0, nil, errors.Join(readErr, err)
	}
	now.Identity = identityOf(b.place.system, now.serverID, now.Database)
	if refusal = now.checkSameSession(b.place); refusal == nil {
		refusal = now.checkCanPrepare(o)
	}
	if refusal != nil || err != nil && Number(err) != branchsql.CheckFailed {
		return 0, refusal, err
	}
	b.place.Identity, b.place.detaches = now.Identity, now.detaches
	b.place.fingerprint = now.fingerprint
	number, err = b.insertRow(ctx)
	return number, nil, err
}

// checkCanPrepare returns an error if branches must not be prepared at this server.
//
// The sync setting is checked only before XA PREPARE, because a second check would cost every
// branch a round trip. If an operator disables syncing between the check and XA PREPARE, the branch
// is lost only if the machine fails before InnoDB's next once-a-second sync. The branch's row is
// then lost too, so a commit decision is reported as HeuristicRollback. Later branches are
// rejected. [Finish] checks the setting again when it reads the row.
func (p Place) checkCanPrepare(o PrepareOptions) error {
	switch {
	case !o.Expect.IsZero() && p.Identity != o.Expect:
		return fmt.Errorf("%w (%s instead of %s): correct the address, or have an operator accept "+
			"the new database", ErrIdentity, p.Identity, o.Expect)
	case p.ReadOnly:
		return fmt.Errorf("%w: point the address at the primary", ErrReadOnly)
	case p.Flush != 1:
		return fmt.Errorf("xabranch: innodb_flush_log_at_trx_commit is %d, so a prepared "+
			"branch could be lost: SET GLOBAL innodb_flush_log_at_trx_commit = 1", p.Flush)
	}
	if err := p.Outdated(o.Experimental); err != nil {
		return err
	}
	return p.checkBinlogFormat()
}

// discardAndVoteNo handles a connection that no longer reaches the branch's session. Closing the
// connection terminates the session, which rolls the branch back.
func (b *Branch) discardAndVoteNo(err error) Verdict {
	b.ended = true
	Discard(b.conn)
	return Verdict{Vote: txn.VoteNo, Err: err, Reason: err.Error()}
}

// insertRow writes the branch's row, and returns its number.
func (b *Branch) insertRow(ctx context.Context) (uint64, error) {
	insert := branchsql.InsertRow
	if b.isOrdinary {
		insert = branchsql.InsertDelegateRow
	}
	var r sql.Result
	err := rowwatch.Run(ctx, func(ctx context.Context) (err error) {
		r, err = b.conn.ExecContext(ctx, b.fillSQL(insert))
		return err
	})
	if err != nil {
		return 0, setupError(err)
	}
	number, err := r.LastInsertId()
	if err == nil && number <= 0 {
		err = fmt.Errorf("%w: a row without a number", ErrProtocol)
	}
	return uint64(number), err
}

// sendPrepare runs XA PREPARE. From this point the branch may outlive its session.
func (b *Branch) sendPrepare(ctx context.Context, ev txn.Evidence, keep bool) Verdict {
	b.preparedAt = time.Now()
	err := exec(ctx, b.conn, "XA PREPARE "+xidLiteral(b.name))
	switch {
	case err == nil:
		b.ended = true
		switch {
		case !keep:
			Discard(b.conn)
		case b.place.detaches:
			b.unlockOrDiscard(ctx, lateRollback)
		default:
			b.isAttached = true
		}
		return Verdict{Vote: txn.VoteYes, Evidence: ev} // (yes)
	case Unsent(err):
		return b.voteNoAfterError(ctx, err)
	case Broken(err):
		return b.voteUnknown(err)
	}
	l, listErr := Recover(ctx, b.conn)
	if _, prepared := l.Names[b.name]; listErr != nil || prepared {
		return b.voteUnknown(errors.Join(err, listErr))
	}
	return b.voteNoAfterError(ctx, err)
}

// voteUnknown closes the connection when the result of XA PREPARE is unknown.
func (b *Branch) voteUnknown(err error) Verdict {
	b.ended = true
	Discard(b.conn)
	return Verdict{Err: err, SQLState: SQLState(err), Reason: "the connection was lost at XA " +
		"PREPARE; whether the branch is prepared is unknown"} // (lost)
}

// voteNoAfterError handles an error after which the branch is certainly not prepared.
func (b *Branch) voteNoAfterError(ctx context.Context, err error) Verdict {
	if Broken(err) || ctx.Err() != nil {
		b.ended = true
		Discard(b.conn)
		return Verdict{Vote: txn.VoteNo, Err: err, Reason: "the session was lost, or its " +
			"context ended, before its vote, so the server rolls the branch back"} // (unsent)
	}
	if errors.Is(err, ErrNoSetup) {
		return b.rollbackAndVoteNo(ctx, err, b.explainNoSetup(ctx, err))
	}
	return b.rollbackAndVoteNo(ctx, err, reasonOf(err)) // (refused)
}

// explainNoSetup adds the command that grants the session's account access to gavel's tables.
func (b *Branch) explainNoSetup(ctx context.Context, cause error) string {
	var account string
	if err := b.conn.QueryRowContext(ctx, "SELECT CURRENT_USER()").Scan(&account); err != nil {
		return fmt.Sprintf("%v; read the account's name: %v", cause, err)
	}
	return fmt.Sprintf("%v; run: %s", cause, shell.SetUp{Part: "schema", Application: account})
}

// rollbackAndVoteNo votes No even if the rollback fails, because Rollback then disconnects.
func (b *Branch) rollbackAndVoteNo(ctx context.Context, err error, reason string) Verdict {
	return Verdict{Vote: txn.VoteNo, Reason: reason, SQLState: SQLState(err),
		Err: errors.Join(err, b.Rollback(ctx))}
}
