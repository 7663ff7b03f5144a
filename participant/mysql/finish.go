package mysql

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// minChunk is the number of branches that justifies another connection within a call.
	minChunk = 4
	// detachAfter is how long a session may keep a decided branch before it is killed, if it is
	// idle. A client that needs longer to finish its branch discards the connection.
	detachAfter = time.Second
	// detachWait bounds the wait for sessions to terminate. The coordinator retries the remaining
	// branches.
	detachWait = detachAfter + time.Second
	// minPoll and maxPoll bound the polling interval.
	minPoll, maxPoll = time.Millisecond, 20 * time.Millisecond
)

// Commit finishes branches whose COMMIT is durable in the caller's log.
func (r *Resource) Commit(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return r.finishBranches(ctx, f, b, true)
}

// Rollback finishes branches that will never commit. If a branch is not listed and has evidence,
// its row tells how it ended: an operator may have committed it against the decision.
func (r *Resource) Rollback(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return r.finishBranches(ctx, f, b, false)
}

// finishCall is one call of Commit or Rollback.
type finishCall struct {
	*sqlresource.Finishing[*session]
	r *Resource
}

// finishBranches is safe to retry, because each round first reads the state of the branches.
func (r *Resource) finishBranches(
	ctx context.Context, f txn.Fence, b []participant.Branch, commit bool,
) ([]participant.Finding, error) {
	return r.shared.Finish(ctx, f, b, commit, func(c *sqlresource.Finishing[*session]) error {
		call := &finishCall{c, r}
		if len(b) > minChunk {
			// Clients may have finished most branches. One session proves that with one sync.
			err := c.Each(ctx, len(b), func(s *session, todo []int) error {
				return call.proveUnlisted(ctx, s, todo)
			})
			if err != nil {
				return err
			}
		}
		return c.Each(ctx, minChunk, func(s *session, todo []int) error {
			return call.runRounds(ctx, s, todo)
		})
	})
}

// proveUnlisted finds the outcomes of the branches that are not prepared.
func (c *finishCall) proveUnlisted(ctx context.Context, s *session, todo []int) error {
	prepared, err := xabranch.Recover(ctx, s.Conn)
	if err != nil {
		return err
	}
	var gone []int
	for _, i := range todo {
		if _, isListed := prepared.Names[c.Branches[i].Name]; !isListed {
			gone = append(gone, i)
		}
	}
	return c.r.findOutcomes(ctx, s, c.Branches, gone, c.Findings)
}

// runRounds calls runRound until all branches have a result or detachWait has elapsed.
func (c *finishCall) runRounds(ctx context.Context, s *session, todo []int) error {
	began, poll := time.Now(), minPoll
	for {
		waited := time.Since(began)
		waiting, err := c.runRound(ctx, s, todo, waited > detachAfter)
		if err != nil || len(waiting) == 0 || waited > detachWait || !pause.For(ctx, poll) {
			return err
		}
		todo, poll = waiting, min(2*poll, maxPoll)
	}
}

// runRound inspects the branches, finishes the detached ones, and finds the outcomes of the
// unlisted ones. It returns the indexes of the branches that need another round.
func (c *finishCall) runRound(
	ctx context.Context, s *session, todo []int, detach bool,
) (waiting []int, err error) {
	began := time.Now()
	seen, err := xabranch.Sight(ctx, s.Conn, c.Names(todo))
	if err != nil {
		return nil, err
	}
	sightTime := time.Since(began)
	var settle time.Duration
	var free, gone []int
	for _, i := range todo {
		switch at := seen[c.Branches[i].Name]; c.nextStep(s, i, at) {
		case stepFinish:
			free = append(free, i)
			settle = max(settle, settleDelay(at, sightTime))
		case stepFindOutcome:
			gone = append(gone, i)
			if !c.Commit && at.Session != 0 && at.Row.Connection == branchsql.DelegateConnection {
				// The client has stopped before its grant. If the kill is denied, the session ends
				// at its wait_timeout.
				err := killIdleHolder(ctx, s, c.Branches[i].Name)
				if err != nil && xabranch.Number(err) != numKillDenied {
					return nil, err
				}
			}
		case stepWait:
			if detach && at.State == xabranch.StateAttached {
				if err := detachBranch(ctx, s, c.Branches[i].Name, at.Session); err != nil {
					c.Findings[i].Reason += ": " + err.Error()
					continue
				}
			}
			waiting = append(waiting, i)
		}
	}
	if err := c.r.findOutcomes(ctx, s, c.Branches, gone, c.Findings); err != nil {
		return nil, err
	}
	if len(free) == 0 || settle > 0 && !pause.For(ctx, settle) {
		return waiting, nil
	}
	// The server may have become a replica since this session was opened.
	if _, err := c.r.connector.identifyServer(ctx, s); err != nil {
		return nil, err
	}
	again, err := c.sendFinish(ctx, s, free, seen)
	return append(waiting, again...), err
}

// settleDelay returns the delay before a free branch can be finished; see xabranch.Settle.
func settleDelay(at xabranch.Seen, sightTime time.Duration) time.Duration {
	if at.HasRow && at.Row.Connection == 0 {
		return 0
	}
	return xabranch.Settle + sightTime
}

// step is the next action for a branch.
type step uint8

const (
	stepSkip step = iota
	stepFinish
	stepFindOutcome
	stepWait
)

// nextStep chooses the action for a branch. For stepWait and stepSkip it also sets the finding.
func (c *finishCall) nextStep(s *session, i int, at xabranch.Seen) step {
	switch {
	case at.State == xabranch.StateAbsent || at.State == xabranch.StateHidden:
		return stepFindOutcome
	case at.HasRow && at.Row.Database != s.database:
		c.Findings[i] = foreignFinding(at.Row.Database)
		return stepSkip
	case c.Commit && at.HasRow && c.Branches[i].Evidence.XID != 0 &&
		at.Row.Number != c.Branches[i].Evidence.XID:
		c.Findings[i] = participant.Finding{Reason: fmt.Sprintf("the branch is prepared with "+
			"number %d, and voted with %d", at.Row.Number, c.Branches[i].Evidence.XID)}
		return stepSkip
	case !at.HasRow && c.Commit:
		c.Findings[i] = participant.Finding{Reason: reasonNoRow}
		return stepSkip
	case at.State == xabranch.StateFree:
		return stepFinish
	}
	c.Findings[i] = participant.Finding{Reason: fmt.Sprintf(
		"its session, connection %d, has not ended", cmp.Or(at.Session, at.Row.Connection))}
	return stepWait
}

// sendFinish commits or rolls back branches, and returns the indexes that got "unknown XID". Such a
// branch was finished by another session, or is still attached to a session without a user lock.
func (c *finishCall) sendFinish(
	ctx context.Context, s *session, free []int, seen map[txn.Name]xabranch.Seen,
) (again []int, err error) {
	names := c.Names(free)
	done := xabranch.Finish(ctx, s.Conn, c.Commit, names)
	if !c.Commit {
		// Force a sync. InnoDB does not sync a rollback, so a crash would bring the branch back.
		if _, err := xabranch.Vouch(ctx, s.Conn, 0); err != nil {
			return nil, s.trackError(err)
		}
	}
	for n, f := range done {
		i := free[n]
		switch {
		case f.Result == xabranch.FinishDone && c.Commit:
			c.Findings[i] = participant.Finding{Standing: txn.StandingCommitted}
		case f.Result == xabranch.FinishDone && !seen[names[n]].HasRow:
			// The branch never had a row, so the missing row does not prove the rollback.
			c.Findings[i] = participant.Finding{Standing: txn.StandingGone, Reason: "the server " +
				"says that it is rolled back, and it had no row to prove that by"}
		case f.Result == xabranch.FinishDone:
			c.Findings[i] = participant.Finding{Standing: txn.StandingRolledBack}
		default:
			c.Findings[i] = participant.Finding{Reason: f.Err.Error()}
			if f.Result == xabranch.FinishMissing {
				again = append(again, i)
			}
			if s.trackError(f.Err) != nil && s.broken {
				err = f.Err
			}
		}
	}
	return again, err
}
