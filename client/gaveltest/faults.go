package gaveltest

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Op is a step of a transaction that a test can make fail.
type Op uint8

const (
	// Begin: the coordinator refuses the transaction because the resource is not available.
	Begin Op = iota + 1
	// Prepare: the branch votes No with SQLSTATE 40001, so the transaction can be retried.
	Prepare
	// Commit: the first COMMIT does not reach the resource. The coordinator retries it, and only
	// pending branches show the delay.
	Commit
	// Answer: the decision is made, but the client does not receive the answer and has to ask
	// again.
	Answer
)

// String returns the word for the operation in test output.
func (o Op) String() string { return [...]string{"", "begin", "prepare", "commit", "answer"}[o] }

const (
	injectedReason        = "gaveltest: FailNext makes this branch vote No"
	sqlStateSerialization = "40001"
	maxFaults             = 1000
)

var (
	errCommit     = errors.New("gaveltest: FailNext loses this commit")
	errNoOnePhase = errors.New("gaveltest: the resource cannot commit in one phase")
)

// faults holds the injected failures that have not happened yet.
type faults struct {
	mu      sync.Mutex
	pending []fault
}

type fault struct {
	op       Op
	resource string
}

// FailNext makes the operation fail the next time that it reaches the resource. Each call adds one
// failure, at most 1,000.
func (g *Gavel) FailNext(op Op, resource string) {
	g.t.Helper()
	g.faults.mu.Lock()
	defer g.faults.mu.Unlock()
	if op < Begin || op > Answer {
		g.t.Fatalf("gaveltest: FailNext(%d, %q): unknown operation", op, resource)
	}
	if len(g.faults.pending) == maxFaults {
		g.t.Fatalf("gaveltest: FailNext: at most %d failures can be pending", maxFaults)
	}
	for _, r := range g.resources {
		if r.Name == resource {
			g.faults.pending = append(g.faults.pending, fault{op, resource})
			return
		}
	}
	g.t.Fatalf("gaveltest: resource %q does not exist in this test", resource)
}

// Unhappened returns the failures that [Gavel.FailNext] requested and that have not happened, as
// text.
func (g *Gavel) Unhappened() (left []string) {
	g.faults.mu.Lock()
	defer g.faults.mu.Unlock()
	for _, f := range g.faults.pending {
		left = append(left, f.op.String()+" "+f.resource)
	}
	return left
}

// consume removes one matching fault and reports whether there was one.
func (f *faults) consume(op Op, resource string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := slices.Index(f.pending, fault{op, resource})
	if i >= 0 {
		f.pending = slices.Delete(f.pending, i, i+1)
	}
	return i >= 0
}

func (f *faults) consumeAny(op Op, branches []txn.Enlisted) bool {
	return slices.ContainsFunc(branches, func(b txn.Enlisted) bool {
		return f.consume(op, b.Resource)
	})
}

func (f *faults) isPending(op Op, resource string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Contains(f.pending, fault{op, resource})
}

// faultyResource injects failures into a resource. It has all optional methods, so Describe reports
// only the capabilities that the wrapped resource implements.
type faultyResource struct {
	participant.Resource
	name   string
	faults *faults
	// killed is set when Restart kills this wrapper's coordinator. Its later writes then fail.
	killed *atomic.Bool
}

// errKilled is returned to a killed coordinator that is still making calls.
var errKilled = errors.New("gaveltest: the test killed this coordinator")

var (
	_ participant.OnePhaser = (*faultyResource)(nil)
	_ participant.Delegate  = (*faultyResource)(nil)
	_ participant.Describer = (*faultyResource)(nil)
)

func (r *faultyResource) Describe(ctx context.Context) (participant.Description, error) {
	describer, ok := r.Resource.(participant.Describer)
	if !ok {
		return participant.Description{}, errors.New("gaveltest: the resource has no Describe")
	}
	d, err := describer.Describe(ctx)
	_, onePhase := r.Resource.(participant.OnePhaser)
	_, delegate := r.Resource.(participant.Delegate)
	d.OnePhase, d.Delegate = d.OnePhase && onePhase, d.Delegate && delegate
	return d, err
}

// Prepare rolls a branch back before it injects a No, because the branch may already be prepared.
func (r *faultyResource) Prepare(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Vote, error) {
	if r.killed.Load() {
		return nil, errKilled
	}
	if !r.faults.consume(Prepare, r.name) {
		return r.Resource.Prepare(ctx, f, b)
	}
	if _, err := r.Rollback(ctx, f, b[:1]); err != nil {
		return nil, err
	}
	no := participant.Vote{Vote: txn.VoteNo, Reason: injectedReason,
		SQLState: sqlStateSerialization}
	if len(b) == 1 {
		return []participant.Vote{no}, nil
	}
	rest, err := r.Resource.Prepare(ctx, f, b[1:])
	return append([]participant.Vote{no}, rest...), err
}

func (r *faultyResource) Commit(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	if r.killed.Load() {
		return nil, errKilled
	}
	if r.faults.consume(Commit, r.name) {
		return nil, errCommit
	}
	return r.Resource.Commit(ctx, f, b)
}

func (r *faultyResource) Rollback(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	if r.killed.Load() {
		return nil, errKilled
	}
	return r.Resource.Rollback(ctx, f, b)
}

// CommitOnePhase includes the vote, so both Prepare and Commit faults apply.
func (r *faultyResource) CommitOnePhase(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	one, ok := r.Resource.(participant.OnePhaser)
	switch {
	case r.killed.Load():
		return nil, errKilled
	case !ok:
		return nil, errNoOnePhase
	case r.faults.consume(Commit, r.name):
		return nil, errCommit
	case len(b) == 1 && r.faults.consume(Prepare, r.name):
		if _, err := r.Rollback(ctx, f, b); err != nil {
			return nil, err
		}
		return []participant.Finding{{Standing: txn.StandingRolledBack, Reason: injectedReason,
			SQLState: sqlStateSerialization}}, nil
	}
	return one.CommitOnePhase(ctx, f, b)
}

func (r *faultyResource) Decide(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	if r.killed.Load() {
		return nil, errKilled
	}
	if d, ok := r.Resource.(participant.Delegate); ok {
		return d.Decide(ctx, f, b)
	}
	return nil, participant.ErrNoMarkers
}

func (r *faultyResource) RemoveMarkers(ctx context.Context, f txn.Fence, ids []txn.ID) error {
	if r.killed.Load() {
		return errKilled
	}
	if d, ok := r.Resource.(participant.Delegate); ok {
		return d.RemoveMarkers(ctx, f, ids)
	}
	return participant.ErrNoMarkers
}

// Blockers implements participant.Overseer if the wrapped resource does.
func (r *faultyResource) Blockers(
	ctx context.Context, waits []txn.LockWait, others []txn.Name,
) ([]txn.LockWait, error) {
	if o, ok := r.Resource.(participant.Overseer); ok {
		return o.Blockers(ctx, waits, others)
	}
	return nil, errors.ErrUnsupported
}

// FindMarkers implements participant.MarkerFinder if the wrapped resource does.
func (r *faultyResource) FindMarkers(
	ctx context.Context, f txn.Fence, ids []txn.ID,
) ([]txn.ID, error) {
	if finder, ok := r.Resource.(participant.MarkerFinder); ok {
		return finder.FindMarkers(ctx, f, ids)
	}
	return nil, errors.ErrUnsupported
}

// ValidateMarks implements participant.Isolator if the wrapped resource does.
func (r *faultyResource) ValidateMarks(ctx context.Context, marks []string) ([]bool, error) {
	if isolator, ok := r.Resource.(participant.Isolator); ok {
		return isolator.ValidateMarks(ctx, marks)
	}
	return nil, errors.ErrUnsupported
}

// OpenExporter implements participant.Isolator if the wrapped resource does.
func (r *faultyResource) OpenExporter(
	ctx context.Context, level txn.SnapshotLevel,
) (participant.Exporter, error) {
	if isolator, ok := r.Resource.(participant.Isolator); ok {
		return isolator.OpenExporter(ctx, level)
	}
	return nil, errors.ErrUnsupported
}

// ListLogs implements participant.LogLister if the wrapped resource does.
func (r *faultyResource) ListLogs(ctx context.Context, f txn.Fence) (participant.Logs, error) {
	if l, ok := r.Resource.(participant.LogLister); ok {
		return l.ListLogs(ctx, f)
	}
	return participant.Logs{}, errors.ErrUnsupported
}
