package postgres

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/lockwatch"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// Ending converts the verdict of a PREPARE, or of a COMMIT with a marker.
func Ending(v pgbranch.Verdict) client.Ending {
	e := client.Ending{Evidence: v.Evidence, Right: v.Right, Reason: v.Reason,
		SQLState: v.SQLState, Err: v.Err}
	switch v.Vote {
	case txn.VoteYes:
		e.Standing = txn.StandingPrepared
	case txn.VoteCommitted:
		e.Standing = txn.StandingCommitted
	case txn.VoteNo:
		e.Standing = txn.StandingRolledBack
	}
	return e
}

// RolledBack is the ending of a branch that certainly had no effect, because of err.
func RolledBack(err error, reason string) client.Ending {
	return client.Ending{
		Standing: txn.StandingRolledBack, Reason: reason,
		SQLState: pgbranch.SQLState(err), Err: err,
	}
}

// The outcome of a lost COMMIT is polled with exponential backoff, until the context ends or the
// database has given maxAnswers inconclusive responses.
const (
	maxAnswers = 8
	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second
)

const lostAnswer = "the answer to COMMIT was lost"

// QueryCommitOutcome uses another connection to find the outcome of a COMMIT whose response was
// lost. The broken connection has been released by now, so a pool of size one is enough. Without a
// mark the outcome stays unknown.
func QueryCommitOutcome(
	ctx context.Context, lend lockwatch.Lend, mark pgbranch.Mark, lost error,
) client.Ending {
	e := client.Ending{Err: lost, Reason: lostAnswer}
	if mark.XID == 0 {
		return e
	}
	backoff, answers := minBackoff, 0
	for {
		a, err := queryOutcomeOnce(ctx, lend, mark)
		if err == nil {
			answers++
			e.Standing, e.Reason = a.Standing, lostAnswer
			if a.Reason != "" {
				e.Reason += ": " + a.Reason
			}
		}
		if e.Standing != txn.StandingUnknown || answers == maxAnswers || !pause.For(ctx, backoff) {
			return e
		}
		backoff = min(2*backoff, maxBackoff)
	}
}

func queryOutcomeOnce(
	ctx context.Context, lend lockwatch.Lend, mark pgbranch.Mark,
) (a pgbranch.Answer, err error) {
	err = lend(ctx, func(conn *pgconn.PgConn) (err error) {
		a, err = pgbranch.OneFinished(ctx, conn, mark)
		if err != nil || a.Standing != txn.StandingCommitted {
			return err
		}
		return pgbranch.AwaitStandby(ctx, conn)
	})
	return a, err
}
