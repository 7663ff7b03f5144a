package session

import (
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/internal/base/fence"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// retryState is the SQLSTATE of a No vote caused by a shutdown or a new epoch. It is
// serialization_failure, so clients know that a retry may succeed.
const retryState = "40001"

// admitFence checks a call's fence, aborts the branches of older epochs, and waits until they have
// ended. A branch whose prepare has already started completes its vote.
func (k *Keeper) admitFence(ctx context.Context, f txn.Fence, hello bool) error {
	older, err := k.checkFence(f, hello)
	if err != nil {
		return err
	}
	for _, b := range older {
		b.abort(participant.Vote{Vote: txn.VoteNo, SQLState: retryState,
			Reason: "the coordinator was restarted or replaced"})
	}
	for _, b := range older {
		if err := b.awaitEnd(ctx); err != nil {
			return err
		}
	}
	return nil
}

// checkFence rejects a replaced coordinator and returns the branches of older epochs. Every call
// searches for them, because the epoch's first call may have timed out before they ended.
func (k *Keeper) checkFence(f txn.Fence, hello bool) ([]*branch, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	seen, known := k.mu.fences[f.Log]
	if !known && len(k.mu.fences) >= maxLogs {
		return nil, txn.Refusef(txn.ReasonOverloaded, "fence.log_id",
			"the participant already knows %d logs, which is the limit", maxLogs)
	}
	next, err := fence.Judge(seen, f, hello)
	if err != nil {
		return nil, fmt.Errorf("session: %w", err)
	}
	k.mu.fences[f.Log] = next
	var older []*branch
	for _, b := range k.mu.live {
		if b.name.Log == f.Log && b.isStale(f.Epoch) {
			older = append(older, b)
		}
	}
	return older, nil
}

// Hello drops unprepared work of older epochs, before the first call of a coordinator.
func (k *Keeper) Hello(ctx context.Context, f txn.Fence) error {
	if err := k.admitFence(ctx, f, true); err != nil {
		return err
	}
	if g, ok := k.cfg.Resource.(participant.Greeter); ok {
		return g.Hello(ctx, f)
	}
	return nil
}

// Prepare implements participant.Resource. A branch with an idle session is prepared. A branch with
// a running statement votes No and is rolled back. Other branches go to the wrapped resource.
func (k *Keeper) Prepare(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Vote, error) {
	if len(b) > participant.MaxBatch {
		return k.cfg.Resource.Prepare(ctx, f, b)
	}
	if err := k.admitFence(ctx, f, false); err != nil {
		return nil, err
	}
	votes := make([]participant.Vote, len(b))
	ours := make([]*branch, len(b))
	var rest []participant.Branch
	var indexes []int
	for i := range b {
		known := (*participant.Vote)(nil)
		if b[i].Name.Log == f.Log {
			ours[i], known = k.findBranch(b[i].Name)
		}
		switch {
		case ours[i] != nil:
			ours[i].startPrepare()
		case known != nil:
			votes[i] = *known
		default:
			rest, indexes = append(rest, b[i]), append(indexes, i)
		}
	}
	others, err := k.cfg.Resource.Prepare(ctx, f, rest)
	if err == nil && len(others) != len(rest) {
		err = fmt.Errorf("session: the resource gave %d votes for %d branches", len(others),
			len(rest))
	}
	if err != nil {
		return nil, err
	}
	for i, v := range others {
		votes[indexes[i]] = v
	}
	for i, s := range ours {
		if s == nil {
			continue
		}
		if err := s.awaitEnd(ctx); err != nil {
			return nil, err
		}
		votes[i] = s.finalVote()
	}
	return votes, nil
}

// Commit implements participant.Resource. Only prepared branches can commit, so the wrapped
// resource handles the call.
func (k *Keeper) Commit(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	if err := k.admitFence(ctx, f, false); err != nil {
		return nil, err
	}
	return k.cfg.Resource.Commit(ctx, f, b)
}

// Rollback implements participant.Resource. It first rolls back the sessions and prevents later
// attachments. If the wrapped resource reports such a session's branch as Gone, the result is
// RolledBack.
func (k *Keeper) Rollback(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	if len(b) > participant.MaxBatch {
		return k.cfg.Resource.Rollback(ctx, f, b)
	}
	if err := k.admitFence(ctx, f, false); err != nil {
		return nil, err
	}
	ended, err := k.abortAll(ctx, f, b)
	if err != nil {
		return nil, err
	}
	findings, err := k.cfg.Resource.Rollback(ctx, f, b)
	if err != nil {
		return nil, err
	}
	for i := range findings {
		if findings[i].Standing == txn.StandingGone && i < len(ended) && ended[i] {
			findings[i].Standing = txn.StandingRolledBack
		}
	}
	return findings, nil
}

// abortAll aborts the sessions of the given branches of the caller's log. It reports for each
// branch whether its session was rolled back.
func (k *Keeper) abortAll(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]bool, error) {
	ended, ours := make([]bool, len(b)), make([]*branch, len(b))
	for i := range b {
		if b[i].Name.Log != f.Log {
			continue
		}
		if ours[i] = k.findOrBlockName(b[i].Name); ours[i] != nil {
			ours[i].abort(participant.Vote{Vote: txn.VoteNo,
				Reason: "the coordinator rolled the branch back"})
		}
	}
	for i, s := range ours {
		if s == nil {
			continue
		}
		if err := s.awaitEnd(ctx); err != nil {
			return nil, err
		}
		ended[i] = s.finalVote().Vote == txn.VoteNo
	}
	return ended, nil
}

// findOrBlockName returns the live branch. If there is none, it prevents a later Attach of n.
func (k *Keeper) findOrBlockName(n txn.Name) *branch {
	k.mu.Lock()
	defer k.mu.Unlock()
	if b := k.mu.live[n]; b != nil {
		return b
	}
	k.recordVoteLocked(n, participant.Vote{})
	return nil
}

// Inquire implements participant.Resource. It waits for a running prepare. A branch that can still
// be prepared is Unknown.
func (k *Keeper) Inquire(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	if err := k.admitFence(ctx, f, false); err != nil {
		return nil, err
	}
	open := make([]bool, len(b))
	for i := range b {
		s, _ := k.findBranch(b[i].Name)
		switch {
		case s == nil || b[i].Name.Log != f.Log:
		case s.isActive():
			open[i] = true
		default:
			if err := s.awaitEnd(ctx); err != nil {
				return nil, err
			}
		}
	}
	findings, err := k.cfg.Resource.Inquire(ctx, f, b)
	if err != nil {
		return nil, err
	}
	for i := range findings {
		if findings[i].Standing == txn.StandingGone && i < len(open) && open[i] {
			findings[i] = participant.Finding{Reason: "the branch has work that is not prepared"}
		}
	}
	return findings, nil
}

// List implements participant.Resource.
func (k *Keeper) List(ctx context.Context, f txn.Fence) (participant.Listing, error) {
	if f != (txn.Fence{}) {
		if err := k.admitFence(ctx, f, false); err != nil {
			return participant.Listing{}, err
		}
	}
	return k.cfg.Resource.List(ctx, f)
}

// Decide implements participant.Delegate if the wrapped resource does. Sessions write no markers.
func (k *Keeper) Decide(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	d, ok := k.cfg.Resource.(participant.Delegate)
	if !ok {
		return nil, participant.ErrNoMarkers
	}
	if err := k.admitFence(ctx, f, false); err != nil {
		return nil, err
	}
	return d.Decide(ctx, f, b)
}

// RemoveMarkers implements participant.Delegate if the wrapped resource does.
func (k *Keeper) RemoveMarkers(ctx context.Context, f txn.Fence, ids []txn.ID) error {
	d, ok := k.cfg.Resource.(participant.Delegate)
	if !ok {
		return participant.ErrNoMarkers
	}
	if err := k.admitFence(ctx, f, false); err != nil {
		return err
	}
	return d.RemoveMarkers(ctx, f, ids)
}

// Waiting implements participant.Queue if the wrapped resource does.
func (k *Keeper) Waiting(ctx context.Context, names []txn.Name) (txn.Waiting, error) {
	if q, ok := k.cfg.Resource.(participant.Queue); ok {
		return q.Waiting(ctx, names)
	}
	return txn.Waiting{}, errors.ErrUnsupported
}

// Backlog implements participant.OutboxInspector if the wrapped resource does.
func (k *Keeper) Backlog(ctx context.Context) ([]participant.TopicBacklog, error) {
	if o, ok := k.cfg.Resource.(participant.OutboxInspector); ok {
		return o.Backlog(ctx)
	}
	return nil, errors.ErrUnsupported
}

// FlushNotifications sends the wrapped resource's committed notifications, if it has any.
func (k *Keeper) FlushNotifications(ctx context.Context) error {
	if f, ok := k.cfg.Resource.(interface{ FlushNotifications(context.Context) error }); ok {
		return f.FlushNotifications(ctx)
	}
	return nil
}

// Blockers implements participant.Overseer if the wrapped resource does.
func (k *Keeper) Blockers(
	ctx context.Context, waits []txn.LockWait, others []txn.Name,
) ([]txn.LockWait, error) {
	if o, ok := k.cfg.Resource.(participant.Overseer); ok {
		return o.Blockers(ctx, waits, others)
	}
	return nil, errors.ErrUnsupported
}

// Prove implements participant.Prover if the wrapped resource does.
func (k *Keeper) Prove(ctx context.Context, ids []txn.ID) ([]participant.Proof, error) {
	if p, ok := k.cfg.Resource.(participant.Prover); ok {
		return p.Prove(ctx, ids)
	}
	return nil, errors.ErrUnsupported
}

// Confirm implements participant.Confirmer if the wrapped resource does.
func (k *Keeper) Confirm(ctx context.Context, f txn.Fence) error {
	if c, ok := k.cfg.Resource.(participant.Confirmer); ok {
		return c.Confirm(ctx, f)
	}
	return errors.ErrUnsupported
}

// Ping implements participant.Pinger. A wrapped resource without that method counts as responsive.
func (k *Keeper) Ping(ctx context.Context, f txn.Fence) error {
	if p, ok := k.cfg.Resource.(participant.Pinger); ok {
		return p.Ping(ctx, f)
	}
	return nil
}

// FindMarkers implements participant.MarkerFinder if the wrapped resource does.
func (k *Keeper) FindMarkers(ctx context.Context, f txn.Fence, ids []txn.ID) ([]txn.ID, error) {
	if finder, ok := k.cfg.Resource.(participant.MarkerFinder); ok {
		return finder.FindMarkers(ctx, f, ids)
	}
	return nil, errors.ErrUnsupported
}

// ValidateMarks implements participant.Isolator if the wrapped resource does.
func (k *Keeper) ValidateMarks(ctx context.Context, marks []string) ([]bool, error) {
	if isolator, ok := k.cfg.Resource.(participant.Isolator); ok {
		return isolator.ValidateMarks(ctx, marks)
	}
	return nil, errors.ErrUnsupported
}

// OpenExporter implements participant.Isolator if the wrapped resource does.
func (k *Keeper) OpenExporter(
	ctx context.Context, level txn.SnapshotLevel,
) (participant.Exporter, error) {
	if isolator, ok := k.cfg.Resource.(participant.Isolator); ok {
		return isolator.OpenExporter(ctx, level)
	}
	return nil, errors.ErrUnsupported
}

// ListLogs implements participant.LogLister if the wrapped resource does.
func (k *Keeper) ListLogs(ctx context.Context, f txn.Fence) (participant.Logs, error) {
	if l, ok := k.cfg.Resource.(participant.LogLister); ok {
		return l.ListLogs(ctx, f)
	}
	return participant.Logs{}, errors.ErrUnsupported
}

// ReadWitness implements participant.Witness if the wrapped resource does.
func (k *Keeper) ReadWitness(ctx context.Context, log txn.LogID) (participant.Witnessed, error) {
	if w, ok := k.cfg.Resource.(participant.Witness); ok {
		return w.ReadWitness(ctx, log)
	}
	return participant.Witnessed{}, errors.ErrUnsupported
}

// RaiseWitness implements participant.Witness if the wrapped resource does.
func (k *Keeper) RaiseWitness(ctx context.Context, f txn.Fence) (participant.Witnessed, error) {
	if w, ok := k.cfg.Resource.(participant.Witness); ok {
		return w.RaiseWitness(ctx, f)
	}
	return participant.Witnessed{}, errors.ErrUnsupported
}

// Release implements participant.Releaser if the wrapped resource does.
func (k *Keeper) Release(log txn.LogID) {
	if r, ok := k.cfg.Resource.(participant.Releaser); ok {
		r.Release(log)
	}
}

// OpenSpares opens the wrapped resource's connections for a takeover, if the resource supports
// that, and returns the resource's error.
func (k *Keeper) OpenSpares(ctx context.Context) error {
	if r, ok := k.cfg.Resource.(interface{ OpenSpares(context.Context) error }); ok {
		return r.OpenSpares(ctx)
	}
	return nil
}

// CloseSpares closes the unused connections of [Keeper.OpenSpares].
func (k *Keeper) CloseSpares() {
	if r, ok := k.cfg.Resource.(interface{ CloseSpares() }); ok {
		r.CloseSpares()
	}
}

// Forget notifies the wrapped resource that the outcomes of these branches are no longer needed.
func (k *Keeper) Forget(ctx context.Context, f txn.Fence, b []participant.Branch) error {
	if err := k.admitFence(ctx, f, false); err != nil {
		return err
	}
	if g, ok := k.cfg.Resource.(interface {
		Forget(context.Context, txn.Fence, []participant.Branch) error
	}); ok {
		return g.Forget(ctx, f, b)
	}
	return nil
}

// Describe implements participant.Describer. It adds the checks of Config.Database to the wrapped
// resource's description.
func (k *Keeper) Describe(ctx context.Context) (participant.Description, error) {
	describer, ok := k.cfg.Resource.(participant.Describer)
	if !ok {
		return participant.Description{}, fmt.Errorf("session: the resource cannot describe itself")
	}
	d, err := describer.Describe(ctx)
	if err != nil {
		return d, err
	}
	_, can := k.cfg.Resource.(participant.Delegate)
	d.Delegate, d.OnePhase = d.Delegate && can, false
	d.Checks = append(d.Checks, k.cfg.Database.Checks(ctx)...)
	return d, nil
}
