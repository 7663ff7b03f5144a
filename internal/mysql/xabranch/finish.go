package xabranch

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/txn"
)

// FinishResult is the result of one XA COMMIT or XA ROLLBACK.
type FinishResult uint8

const (
	// FinishUnknown means that the connection was lost or the response proves nothing. Retry.
	FinishUnknown FinishResult = iota
	// FinishDone means that this statement finished the branch, as verified by the branch's row.
	FinishDone
	// FinishMissing means "unknown XID" (1397). Use [Standing] to find the outcome.
	FinishMissing
	// FinishHidden means that the server returned OK but did nothing. The branch is prepared, keeps
	// its locks, and is listed again when the server is restarted.
	FinishHidden
	// FinishRefused means that the server rejected the statement. Nothing was done.
	FinishRefused
)

// String returns the name of the result.
func (r FinishResult) String() string {
	return [...]string{"unknown", "done", "missing", "hidden", "refused"}[r]
}

// ErrHidden is the Finished.Err if the server returned OK without finishing the branch.
var ErrHidden = errors.New("xabranch: the server has lost sight of the branch, which keeps its " +
	"locks until the server is restarted, and will be finished then")

// ErrUnsynced is the Finished.Err after a commit at a server that does not sync. A power failure
// could undo the commit, so it must not be acknowledged until the server syncs again.
var ErrUnsynced = errors.New("xabranch: innodb_flush_log_at_trx_commit is not 1, so commits " +
	"are not durable: SET GLOBAL innodb_flush_log_at_trx_commit = 1")

// Finished is the result of [Finish] for one branch.
type Finished struct {
	Result FinishResult
	// Err is the cause if Result is not FinishDone.
	Err error
}

// Finish commits or rolls back prepared branches in order, and returns one result per name. conn
// must have no open transaction. Each branch must have a row, and should have been [StateFree] for
// at least [Settle]. A branch whose session is still terminating may become FinishHidden.
//
// A commit is durable when Finish returns. A rollback is not, because InnoDB does not sync it: a
// crash brings the branch back, unless a durable write such as [Vouch] came after it.
//
// Cancelling ctx closes the connection. Branches without a result are then FinishUnknown.
func Finish(
	ctx context.Context, conn *sql.Conn, commit bool, names []txn.Name,
) []Finished {
	verb := "XA ROLLBACK "
	if commit {
		verb = "XA COMMIT "
	}
	done := make([]Finished, len(names))
	var claimed []txn.Name
	for i, name := range names {
		err := exec(ctx, conn, verb+xidLiteral(name))
		done[i] = Finished{Result: finishResult(err), Err: err}
		if err == nil {
			claimed = append(claimed, name)
		}
		if Broken(err) {
			for j := i + 1; j < len(names); j++ {
				done[j].Err = err
			}
			break
		}
	}
	rows, err := Rows(ctx, conn, claimed, !commit)
	for i, name := range names {
		if done[i].Result == FinishDone {
			row, hasRow := rows[name]
			done[i] = verifyFinish(commit, row, hasRow, err)
		}
	}
	return done
}

func finishResult(err error) FinishResult {
	switch Number(err) {
	case 0:
		if err == nil {
			return FinishDone
		}
		return FinishUnknown
	case numNoTA:
		return FinishMissing
	case numInvalid, numWrongState, numOutside, numOption, numLockTimeout:
		return FinishRefused
	}
	return FinishUnknown
}

// verifyFinish checks the server's OK against the branch's row, which must exist after a commit and
// be absent after a rollback. A server that syncs has made the commit durable before its OK.
func verifyFinish(commit bool, row Row, hasRow bool, err error) Finished {
	switch {
	case err != nil:
		return Finished{Err: fmt.Errorf("xabranch: look for the row: %w", err)}
	case hasRow != commit:
		return Finished{Result: FinishHidden, Err: ErrHidden}
	case commit && !row.synced:
		return Finished{Err: ErrUnsynced}
	}
	return Finished{Result: FinishDone}
}
