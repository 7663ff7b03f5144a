package kv

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// conflictState is the SQLSTATE of a No vote caused by another branch. It is serialization_failure,
// so clients know that a retry may succeed.
const conflictState = "40001"

// updateFenced checks the fence and runs apply in the same bbolt transaction, so no takeover can
// happen between the two. An error from apply is treated as a storage failure.
func (s *Store) updateFenced(
	ctx context.Context, f txn.Fence, hello bool, apply func(view) error, after func(),
) error {
	var refused error
	var raised bool
	err := s.writer.submitChange(ctx, change{
		apply: func(v view) error {
			var next txn.Fence
			if next, raised, refused = v.checkFence(f, hello); refused != nil {
				return nil
			}
			if err := v.storeFence(next); err != nil {
				return err
			}
			return apply(v)
		},
		after: func(durable bool) {
			if !durable || refused != nil {
				return
			}
			if raised {
				s.branches.dropOlder(f)
			}
			after()
		},
	})
	if err != nil {
		return err
	}
	return wrapError(refused)
}

func wrapError(err error) error {
	if err != nil {
		return fmt.Errorf("kv: %w", err)
	}
	return nil
}

// viewFenced checks the fence and runs read. It writes only if the fence has a new epoch, which
// must be durable before the response. The zero fence belongs to no log and is not checked.
func (s *Store) viewFenced(ctx context.Context, f txn.Fence, read func(view) error) error {
	var raised bool
	err := s.view(ctx, func(v view) (err error) {
		if f != (txn.Fence{}) {
			_, raised, err = v.checkFence(f, false)
		}
		if err != nil || raised {
			return wrapError(err)
		}
		return wrapError(read(v))
	})
	switch {
	case err != nil:
		return err
	case raised:
		return s.updateFenced(ctx, f, false, read, func() {})
	}
	return s.writer.awaitDurable(ctx)
}

// Hello durably stores a coordinator's epoch. The store then rejects older epochs and drops their
// unprepared branches.
func (s *Store) Hello(ctx context.Context, f txn.Fence) error {
	return s.updateFenced(ctx, f, true, func(view) error { return nil }, func() {})
}

// runBatch calls handle for each branch in one bbolt transaction. After the commit it calls
// onDurable for each branch.
func runBatch[T any](
	ctx context.Context, s *Store, f txn.Fence, b []participant.Branch,
	handle func(view, participant.Branch) (T, error), onDurable func(txn.Name, T),
) ([]T, error) {
	if len(b) > participant.MaxBatch {
		return nil, invalidArgument("branches", "must have at most %d branches (got %d)",
			participant.MaxBatch, len(b))
	}
	// The change may outlive this call if ctx is cancelled, so it needs its own slices.
	b = slices.Clone(b)
	answers := make([]T, len(b))
	err := s.updateFenced(ctx, f, false, func(v view) (err error) {
		for i := range b {
			if answers[i], err = handle(v, b[i]); err != nil {
				return err
			}
		}
		return nil
	}, func() {
		for i := range b {
			onDurable(b[i].Name, answers[i])
		}
	})
	if err != nil {
		return nil, err
	}
	return answers, nil
}

// Prepare implements participant.Resource. It makes the work of unprepared branches durable, and
// locks their keys.
func (s *Store) Prepare(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Vote, error) {
	return runBatch(ctx, s, f, b, func(v view, b participant.Branch) (participant.Vote, error) {
		return s.prepareBranch(v, f, b.Name)
	}, s.evictVoted)
}

// evictVoted removes a branch from memory after its vote. No and ReadOnly votes stay in memory,
// because the file does not store them.
func (s *Store) evictVoted(n txn.Name, v participant.Vote) {
	switch v.Vote {
	case txn.VoteYes:
		s.branches.drop(n)
	case txn.VoteNo, txn.VoteReadOnly:
		s.branches.replaceWithVote(n, v)
	}
}

// prepareBranch returns the vote of one branch:
//
//	prepared already, or committed since     the same yes, the same evidence
//	rolled back, or a rollback came first    no
//	ended before with a vote                 that vote
//	nothing known of it                      unknown: the work was lost, or never came
//	changed nothing                          read only, if what it read still holds; else no
//	keys locked or changed by others         no
//	otherwise                                yes
func (s *Store) prepareBranch(v view, f txn.Fence, n txn.Name) (participant.Vote, error) {
	if n.Log != f.Log {
		return participant.Vote{Reason: "the branch belongs to another log"}, nil
	}
	name := n.String()
	if r, ok, err := v.loadPrepared(name); err != nil || ok {
		return participant.Vote{Vote: txn.VoteYes, Evidence: r.toEvidence(s.identity)}, err
	}
	e, err := v.loadOutcome(name)
	if err != nil {
		return participant.Vote{}, err
	}
	switch e.outcome {
	case outcomeCommitted:
		return participant.Vote{
			Vote: txn.VoteYes, Evidence: record{xid: e.xid}.toEvidence(s.identity),
		}, nil
	case outcomeConflict:
		return participant.Vote{
			Vote: txn.VoteNo, Reason: e.toFinding().Reason, SQLState: conflictState,
		}, nil
	case outcomeRolledBack, outcomeRefused:
		return participant.Vote{Vote: txn.VoteNo, Reason: "the branch was rolled back"}, nil
	}
	live, vote := s.branches.find(n)
	switch {
	case vote != nil:
		return *vote, nil
	case live == nil || live.isStale(f.Epoch):
		return participant.Vote{Reason: "the participant has no work of this branch"}, nil
	}
	return s.prepareLive(v, name, live)
}

func (s *Store) prepareLive(v view, name string, b *branch) (participant.Vote, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.vote != nil {
		return *b.vote, nil
	}
	why, err := b.findConflict(v, name)
	switch {
	case err != nil:
		return participant.Vote{}, err
	case why != "":
		return b.closeWithVote(participant.Vote{
			Vote: txn.VoteNo, Reason: why, SQLState: conflictState,
		}), nil
	case len(b.writes) == 0:
		return b.closeWithVote(participant.Vote{Vote: txn.VoteReadOnly}), nil
	case v.countEntries("prepared") >= s.cfg.MaxPrepared:
		return b.closeWithVote(participant.Vote{Vote: txn.VoteNo, Reason: fmt.Sprintf(
			"%d branches are already prepared, which is the limit", s.cfg.MaxPrepared)}), nil
	}
	if why := s.reserveSpace(v, b); why != "" {
		return b.closeWithVote(storeFullVote(why)), nil
	}
	b.closed = true
	r := b.toRecord()
	r.at = s.cfg.Now()
	if r.xid, err = v.nextPosition(); err != nil {
		return participant.Vote{}, err
	}
	if err := v.lockKeys(name, r); err != nil {
		return participant.Vote{}, err
	}
	if err := v.putCounted("prepared", name, encodeRecord(r)); err != nil {
		return participant.Vote{}, err
	}
	return participant.Vote{Vote: txn.VoteYes, Evidence: r.toEvidence(s.identity)}, nil
}

// findConflict describes a conflict that prevents the branch from committing, or returns "".
func (b *branch) findConflict(v view, name string) (string, error) {
	for key, seen := range b.reads {
		if other := v.findBlocker(key, name, lockShared); other != "" {
			return fmt.Sprintf("key %.64q is changed by the prepared branch %s", key, other), nil
		}
		now, _, err := v.readValue(key)
		if err != nil {
			return "", err
		}
		if now != seen {
			return fmt.Sprintf("key %.64q was changed by another transaction", key), nil
		}
	}
	for key := range b.writes {
		if other := v.findBlocker(key, name, lockExclusive); other != "" {
			return fmt.Sprintf("key %.64q is used by the prepared branch %s", key, other), nil
		}
	}
	return "", nil
}

// toRecord returns the record that Prepare stores, with sorted keys.
func (b *branch) toRecord() record {
	var r record
	for key := range b.reads {
		r.reads = append(r.reads, key)
	}
	for _, w := range b.writes {
		r.writes = append(r.writes, w)
	}
	slices.Sort(r.reads)
	slices.SortFunc(r.writes, func(a, b write) int { return strings.Compare(a.key, b.key) })
	return r
}

// finishBatch runs a Commit, Rollback, CommitOnePhase or Inquire call.
func (s *Store) finishBatch(
	ctx context.Context, f txn.Fence, b []participant.Branch,
	handle func(view, participant.Branch) (participant.Finding, error),
) ([]participant.Finding, error) {
	return runBatch(ctx, s, f, b, func(v view, b participant.Branch) (participant.Finding, error) {
		return s.verifyAndRun(v, f, b, handle)
	}, s.evictFinished)
}

// evictFinished removes a branch from memory if it has ended.
func (s *Store) evictFinished(n txn.Name, found participant.Finding) {
	switch found.Standing {
	case txn.StandingCommitted, txn.StandingRolledBack, txn.StandingGone:
		s.branches.drop(n)
	}
}

// verifyAndRun calls handle if the branch belongs to the caller's log and its evidence matches this
// store. Otherwise it returns Foreign or Held.
func (s *Store) verifyAndRun(
	v view, f txn.Fence, b participant.Branch,
	handle func(view, participant.Branch) (participant.Finding, error),
) (participant.Finding, error) {
	if b.Name.Log != f.Log {
		return newFinding(txn.StandingForeign, "the branch belongs to another log"), nil
	}
	e := b.Evidence
	switch {
	case e.IsZero():
	case e.Identity != s.identity:
		return newFinding(txn.StandingHeld, "the branch was prepared at another store, "+
			e.Identity.String()), nil
	case e.LSN > v.position().LSN:
		return newFinding(txn.StandingHeld,
			"the store is older than the vote: it was restored from a backup"), nil
	}
	r, ok, err := v.loadPrepared(b.Name.String())
	if err != nil {
		return participant.Finding{}, err
	}
	if ok && e.XID != 0 && e.XID != r.xid {
		return newFinding(txn.StandingHeld, fmt.Sprintf(
			"the branch is prepared with number %d, but its vote has number %d", r.xid, e.XID)), nil
	}
	return handle(v, b)
}

func newFinding(s txn.Standing, reason string) participant.Finding {
	return participant.Finding{Standing: s, Reason: reason}
}

// Commit implements participant.Resource.
func (s *Store) Commit(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return s.finishBatch(ctx, f, b, s.commitBranch)
}

func (s *Store) commitBranch(v view, b participant.Branch) (participant.Finding, error) {
	name := b.Name.String()
	r, ok, err := v.loadPrepared(name)
	if err != nil {
		return participant.Finding{}, err
	}
	if !ok {
		return v.storedFinding(name)
	}
	at, err := v.nextPosition()
	if err != nil {
		return participant.Finding{}, err
	}
	for _, w := range r.writes {
		if err := v.applyWrite(w, at); err != nil {
			return participant.Finding{}, err
		}
	}
	return newFinding(txn.StandingCommitted, ""), s.finishPrepared(v, name, r, outcomeCommitted, at)
}

// finishPrepared releases a prepared branch's locks and replaces its record with its outcome.
func (s *Store) finishPrepared(v view, name string, r record, how outcome, at uint64) error {
	if err := v.unlockKeys(name, r); err != nil {
		return err
	}
	if err := v.deleteCounted("prepared", name); err != nil {
		return err
	}
	return v.storeOutcome(retention{bucket: "finished", maxEntries: s.cfg.MaxFinished}, name,
		outcomeRecord{outcome: how, xid: r.xid, position: at, finishedAt: s.cfg.Now()})
}

// storedFinding returns the finding for the branch's stored outcome.
func (v view) storedFinding(name string) (participant.Finding, error) {
	e, err := v.loadOutcome(name)
	return e.toFinding(), err
}

// Rollback implements participant.Resource. The rollback of an unprepared branch is stored too, so
// a late Prepare votes No.
func (s *Store) Rollback(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return s.finishBatch(ctx, f, b, s.rollbackBranch)
}

func (s *Store) rollbackBranch(v view, b participant.Branch) (participant.Finding, error) {
	name := b.Name.String()
	r, ok, err := v.loadPrepared(name)
	if err != nil {
		return participant.Finding{}, err
	}
	if e, err := v.loadOutcome(name); err != nil || !ok && e.outcome != outcomeNone {
		return e.toFinding(), err
	}
	at, err := v.nextPosition()
	if err != nil {
		return participant.Finding{}, err
	}
	if ok {
		return newFinding(txn.StandingRolledBack, ""),
			s.finishPrepared(v, name, r, outcomeRolledBack, at)
	}
	return s.rollbackUnprepared(v, b.Name, at)
}

// rollbackUnprepared stores the rollback of an unprepared branch. The result is RolledBack only if
// the branch is active or has voted No, which proves that it had no effect.
func (s *Store) rollbackUnprepared(v view, n txn.Name, at uint64) (participant.Finding, error) {
	how := outcomeRefused
	live, vote := s.branches.find(n)
	if live != nil {
		live.mu.Lock()
		live.closeWithVote(participant.Vote{Vote: txn.VoteNo, Reason: "the branch was rolled back"})
		live.mu.Unlock()
	}
	if live != nil || vote != nil && vote.Vote == txn.VoteNo {
		how = outcomeRolledBack
	}
	now := s.cfg.Now()
	m := retention{bucket: "refused", maxEntries: s.cfg.MaxRefused,
		cutoff: now.Add(-s.cfg.RefusedAge)}
	if err := v.storeOutcome(m, n.String(),
		outcomeRecord{outcome: how, position: at, finishedAt: now}); err != nil {
		return participant.Finding{}, err
	}
	return v.storedFinding(n.String())
}

// Inquire implements participant.Resource. It uses a write transaction although it rarely writes. A
// read transaction could miss a branch that has just finished: the branch is no longer in memory,
// and its outcome is newer than the reader's snapshot.
func (s *Store) Inquire(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return s.finishBatch(ctx, f, b, func(
		v view, b participant.Branch,
	) (participant.Finding, error) {
		return s.inquireBranch(v, f, b)
	})
}

func (s *Store) inquireBranch(
	v view, f txn.Fence, b participant.Branch,
) (participant.Finding, error) {
	r, ok, err := v.loadPrepared(b.Name.String())
	if err != nil || ok {
		return participant.Finding{Standing: txn.StandingPrepared,
			Evidence: r.toEvidence(s.identity)}, err
	}
	finding, err := s.resolveUnprepared(v, f, b, outcomeRolledBack,
		func(*branch) (participant.Finding, error) {
			return newFinding(txn.StandingUnknown, "the branch is not prepared yet"), nil
		})
	if err != nil {
		return finding, err
	}
	e, err := v.loadOutcome(b.Name.String())
	finding.Evidence = txn.Evidence{Identity: s.identity, Position: v.position(), XID: e.xid}
	return finding, err
}

// List implements participant.Resource.
func (s *Store) List(ctx context.Context, f txn.Fence) (participant.Listing, error) {
	var listing participant.Listing
	err := s.viewFenced(ctx, f, func(v view) (err error) {
		listing, err = s.listPrepared(v)
		return err
	})
	if err != nil {
		return participant.Listing{}, err
	}
	return listing, nil
}

func (s *Store) listPrepared(v view) (participant.Listing, error) {
	used := v.countEntries("prepared")
	listing := participant.Listing{
		Identity: s.identity, Position: v.position(), Used: used, Limit: s.cfg.MaxPrepared,
		Truncated: used > participant.MaxListed,
	}
	now := s.cfg.Now()
	c := v.bucket("prepared").Cursor()
	for k, b := c.First(); k != nil; k, b = c.Next() {
		if len(listing.Branches) == participant.MaxListed {
			break
		}
		name, err := txn.ParseName(string(k))
		if err != nil {
			return participant.Listing{}, fmt.Errorf("prepared branch %.64q: %w", k, err)
		}
		r, err := decodeRecord(b)
		if err != nil {
			return participant.Listing{}, fmt.Errorf("prepared branch %s: %w", name, err)
		}
		listing.Branches = append(listing.Branches, participant.Listed{
			Name: name, Ours: true, Age: now.Sub(r.at), Evidence: r.toEvidence(s.identity),
		})
	}
	return listing, nil
}

// Forget removes the stored outcomes of finished branches. Prepared branches are not affected.
func (s *Store) Forget(ctx context.Context, f txn.Fence, b []participant.Branch) error {
	_, err := runBatch(ctx, s, f, b, func(v view, b participant.Branch) (struct{}, error) {
		if b.Name.Log != f.Log {
			return struct{}{}, nil
		}
		return struct{}{}, errors.Join(v.forgetFinished(b.Name),
			v.deleteOutcome("refused", b.Name.String()))
	}, func(txn.Name, struct{}) {})
	return err
}
