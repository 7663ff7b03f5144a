package xabranch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
	"github.com/gavel-tx/gavel/txn"
)

// An adapter may kill a session that has kept a prepared branch for this long.
const (
	lateCommit   = branchsql.LateCommitMillis * time.Millisecond
	lateRollback = branchsql.LateRollbackMillis * time.Millisecond
)

var errEnded = errors.New("xabranch: the branch has already ended")

// IsAttached reports whether [Branch.Prepare] has left the prepared branch on its connection.
func (b *Branch) IsAttached() bool { return b.isAttached }

// FinishAttached commits or rolls back an attached branch, with the permission that
// txn.CommitRequest.Attached describes. An error proves no outcome. It closes the connection, so
// the coordinator finishes the branch. A late finish also closes the connection.
func (b *Branch) FinishAttached(ctx context.Context, commit bool) error {
	if !b.isAttached {
		return errEnded
	}
	b.isAttached = false
	verb, limit := "XA ROLLBACK ", lateRollback
	if commit {
		verb, limit = "XA COMMIT ", lateCommit
	}
	if err := exec(ctx, b.conn, verb+xidLiteral(b.name)); err != nil {
		Discard(b.conn)
		return fmt.Errorf("xabranch: %s%s: %w", verb, b.name, err)
	}
	b.unlockOrDiscard(ctx, limit)
	return nil
}

// unlockOrDiscard follows the end of a prepared branch, so an error costs only the connection.
// After limit, an adapter's KILL may be on its way, and must not hit the pool's next borrower.
func (b *Branch) unlockOrDiscard(ctx context.Context, limit time.Duration) {
	if b.unlockSession(ctx) != nil || time.Since(b.preparedAt) > limit {
		Discard(b.conn)
	}
}

// CanCommitOnePhase reports whether [Branch.CommitOnePhase] is durable. After a crash, a MariaDB
// with a binary log lists even an acknowledged commit as prepared (11.8; compare MDEV-31921). The
// coordinator would roll that branch back.
func (b *Branch) CanCommitOnePhase() bool {
	return b.isOrdinary || !b.place.MariaDB() || !b.place.BinaryLog
}

// CommitOnePhase commits the branch without a row. The standing is Committed, RolledBack or
// Unknown, and the error explains the last two. It closes the connection unless it can be reused.
func (b *Branch) CommitOnePhase(ctx context.Context) (txn.Standing, error) {
	if b.ended {
		return txn.StandingUnknown, errEnded
	}
	end, commit := "XA END "+xidLiteral(b.name), "XA COMMIT "+xidLiteral(b.name)+" ONE PHASE"
	if b.isOrdinary {
		end, commit = branchsql.CheckGuard, branchsql.Commit
	}
	if !b.CanCommitOnePhase() {
		b.Fail(errors.New("xabranch: MariaDB with a binary log needs two phases"))
	}
	if b.failed != nil {
		return txn.StandingRolledBack, errors.Join(b.failed, b.Rollback(ctx))
	}
	if !b.hasPassedGuard {
		if err := exec(ctx, b.conn, end); err != nil {
			return b.rollBackUnended(ctx, err)
		}
	}
	b.ended = true
	err := exec(ctx, b.conn, commit)
	if err != nil || b.unlockSession(ctx) != nil {
		Discard(b.conn)
	}
	return classifyCommit(err), err
}

// rollBackUnended handles an error of the statement that precedes a commit in one phase.
func (b *Branch) rollBackUnended(ctx context.Context, err error) (txn.Standing, error) {
	standing := txn.StandingRolledBack
	if b.isOrdinary && !Broken(err) {
		standing, err = txn.StandingUnknown, fmt.Errorf("xabranch: a statement has committed or "+
			"rolled back the earlier work, and the later work was rolled back: %w", err)
	}
	return standing, errors.Join(err, b.Rollback(ctx))
}

func classifyCommit(err error) txn.Standing {
	switch n := Number(err); {
	case err == nil:
		return txn.StandingCommitted
	case Unsent(err), n == numRollback, n == numRollbackTime, n == numRollbackDead,
		n == numDeadlock:
		return txn.StandingRolledBack
	}
	return txn.StandingUnknown
}
