package postgres

import (
	"context"

	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

// minChunk is the minimum number of branches that justifies a separate connection. The coordinator
// already spreads branches over several calls, so only large calls are split.
const minChunk = 2

// manyPreparedThreshold is the number of prepared transactions above which lookups are too slow.
// Looking up 256 of 100,000 takes about 200 ms, and one rollback takes 1 ms (PostgreSQL 15).
const manyPreparedThreshold = 2000

// Commit finishes branches whose COMMIT is durable in the caller's log.
func (r *Resource) Commit(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	defer r.outbox.wakeIfUsed()
	return r.finish(ctx, f, b, true)
}

// Rollback rolls back branches that will never commit. For an unlisted branch it derives the
// outcome from the evidence, because an operator may have committed the branch manually.
func (r *Resource) Rollback(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return r.finish(ctx, f, b, false)
}

// finishCall is one call of Commit or Rollback.
type finishCall struct {
	*sqlresource.Finishing[*session]
	r *Resource
}

// finish has two stages. The first stage assumes that all branches are prepared and belong to the
// owner role, and takes one round trip on several connections in parallel. The second stage looks
// up the remaining branches in pg_prepared_xacts. It handles missing branches, other owners and
// lost connections. It uses one session, so the lookup, retry and evidence refer to one server.
//
// Rollbacks skip the first stage. Their branch often does not exist, and PostgreSQL would log an
// ERROR for it. No caller waits for the slower path. In either stage, a branch that is prepared
// later is missed, and a sweep finds it. Above manyPreparedThreshold, rollbacks do use the first
// stage, because the lookup would time out before any branch was rolled back.
func (r *Resource) finish(
	ctx context.Context, f txn.Fence, b []participant.Branch, commit bool,
) ([]participant.Finding, error) {
	return r.shared.Finish(ctx, f, b, commit, func(base *sqlresource.Finishing[*session]) error {
		c := &finishCall{base, r}
		if commit || r.manyPrepared.Load() {
			err := c.Each(ctx, minChunk, func(s *session, indexes []int) error {
				c.recordFindings(s, indexes, pgbranch.FinishKeepingRole(ctx, s.PgConn,
					r.config.OwnerRole, commit, c.Names(indexes)))
				return nil
			})
			if err != nil {
				return err
			}
		}
		return c.Each(ctx, participant.MaxBatch, func(s *session, indexes []int) error {
			return c.finishRemaining(ctx, s, indexes)
		})
	})
}

// resetRole implements sqlresource.Dialect. The first stage of finish leaves its sessions in the
// owner role, which lacks the permissions that all other queries need.
func resetRole(ctx context.Context, s *session) error { return pgbranch.ResetRole(ctx, s.PgConn) }

func (c *finishCall) recordFindings(s *session, indexes []int, results []pgbranch.Finished) {
	for n, f := range results {
		c.Findings[indexes[n]] = c.toFinding(f)
		if c.Commit && f.Result == pgbranch.FinishDone {
			c.Findings[indexes[n]].Evidence.Timeline = s.timeline
		}
	}
}

func (c *finishCall) toFinding(f pgbranch.Finished) participant.Finding {
	switch {
	case f.Result == pgbranch.FinishDone && c.Commit:
		return participant.Finding{Standing: txn.StandingCommitted}
	case f.Result == pgbranch.FinishDone:
		return participant.Finding{Standing: txn.StandingRolledBack}
	}
	return participant.Finding{Reason: f.Err.Error()}
}

func (c *finishCall) finishRemaining(ctx context.Context, s *session, rest []int) error {
	if err := resetRole(ctx, s); err != nil {
		return err
	}
	found, err := c.r.findPrepared(ctx, s, c.Names(rest))
	if err != nil {
		return err
	}
	byOwner := map[string][]int{}
	for _, i := range rest {
		listed, exists := found[c.Branches[i].Name]
		switch {
		case exists && listed.Ours:
			byOwner[listed.Owner] = append(byOwner[listed.Owner], i)
		case exists:
			listed.Blocked = shell.ChooseFinish(listed.Blocked, listed.Name.String(), c.Commit)
			c.Findings[i] = foreignFinding(listed)
		default:
			finding, err := c.r.inferOutcome(ctx, s, c.Branches[i].Evidence, !c.Commit)
			if err != nil {
				return err
			}
			c.Findings[i] = finding
		}
	}
	for owner, indexes := range byOwner {
		c.recordFindings(s, indexes,
			pgbranch.Finish(ctx, s.PgConn, owner, c.Commit, c.Names(indexes)))
	}
	return nil
}
