package gaveltest

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/kvtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/kv"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

const (
	logDir = "log"
	// waitTimeout bounds every wait of this package.
	waitTimeout  = time.Minute
	pollInterval = 2 * time.Millisecond
	// The coordinator's sweep interval and grace period are shorter than in production.
	sweepInterval = 50 * time.Millisecond
	gracePeriod   = 100 * time.Millisecond
	// segmentSize keeps a log small: each test writes one.
	segmentSize = 128 << 10
)

// Resource is a resource for the transactions of a test, made by [KV] or [Of].
type Resource struct {
	name    string
	manager participant.Resource
}

// KV returns a new key-value store: see [Gavel.Store].
func KV(name string) Resource { return Resource{name: name} }

// Of returns a Resource backed by manager. The caller closes manager.
func Of(name string, manager participant.Resource) Resource { return Resource{name, manager} }

// Gavel is a coordinator in the test's process. It implements client.Decider. Its methods are safe
// for concurrent use; only transactions may run in parallel with Restart.
type Gavel struct {
	t         testing.TB
	faults    faults
	resources []coordinator.Resource
	stores    map[string]*kv.Store

	mu struct {
		sync.Mutex
		disk *vfs.Mem
		c    *coordinator.Coordinator
		// killed is set when Restart kills c.
		killed *atomic.Bool
		// branches lists the branches of each transaction that has not been committed yet.
		branches map[txn.ID][]txn.Enlisted
	}
}

var (
	_ client.Decider       = (*Gavel)(nil)
	_ client.Rollbacker    = (*Gavel)(nil)
	_ client.Snapshotter   = (*Gavel)(nil)
	_ client.CommitAwaiter = (*Gavel)(nil)
	_ client.Isolator      = (*Gavel)(nil)
	_ client.Untangler     = (*Gavel)(nil)
)

// New starts a coordinator with these resources and stops it at the end of the test. If it cannot
// start, the test fails.
func New(t testing.TB, resources ...Resource) *Gavel {
	t.Helper()
	g := &Gavel{t: t, stores: map[string]*kv.Store{}}
	g.mu.branches = map[txn.ID][]txn.Enlisted{}
	for _, r := range resources {
		if r.manager == nil {
			r.manager = g.newStore(r.name)
		}
		g.resources = append(g.resources, coordinator.Resource{
			Name: r.name, Manager: &faultyResource{Resource: r.manager, name: r.name,
				faults: &g.faults,
				killed: new(atomic.Bool)}})
	}
	g.mu.disk = vfs.NewMem()
	id, err := txn.NewLogID()
	if err == nil {
		err = txlog.Init(g.mu.disk, logDir, id, txlog.InitOptions{SegmentSize: segmentSize})
	}
	if err != nil {
		t.Fatalf("gaveltest: make a log: %v", err)
	}
	t.Cleanup(func() {
		c := g.currentCoordinator()
		if c == nil {
			return // The coordinator did not start, and the test has already failed.
		}
		if err := c.Close(); err != nil {
			t.Errorf("gaveltest: close the coordinator: %v", err)
		}
	})
	g.startCoordinator()
	return g
}

func (g *Gavel) newStore(name string) *kv.Store {
	// This directory name marks the store as disposable, so package kv also opens it on Windows.
	s, err := kv.Open(kv.Config{Dir: filepath.Join(g.t.TempDir(), "gaveltest-disposable")})
	if err != nil {
		g.t.Fatalf("gaveltest: open %s: %v", name, err)
	}
	g.t.Cleanup(func() {
		if err := s.Close(); err != nil {
			g.t.Errorf("gaveltest: close %s: %v", name, err)
		}
	})
	g.stores[name] = s
	return s
}

// startCoordinator opens the log on g's disk, and waits until all resources are registered and up.
func (g *Gavel) startCoordinator() {
	g.t.Helper()
	killed := new(atomic.Bool)
	resources := slices.Clone(g.resources)
	for i, r := range resources {
		wrapper := *r.Manager.(*faultyResource)
		wrapper.killed = killed
		resources[i].Manager = &wrapper
	}
	c, err := coordinator.Open(context.Background(), coordinator.Config{
		Dir: logDir, FS: g.mu.disk, Resources: resources, SegmentSize: segmentSize,
		SweepEvery: sweepInterval, Grace: gracePeriod, Version: "gaveltest",
		Logger: slog.New(slog.NewTextHandler(g.t.Output(), nil)),
	})
	if err != nil {
		g.t.Fatalf("gaveltest: start the coordinator: %v", err)
	}
	g.mu.Lock()
	g.mu.c, g.mu.killed = c, killed
	g.mu.Unlock()
	g.waitUntil("the resources to be registered", func() (string, error) {
		all, err := c.Resources(context.Background())
		for _, r := range all {
			if !r.Registered || !r.Up {
				return r.Name + " is not", err
			}
		}
		return "", err
	})
}

func (g *Gavel) currentCoordinator() *coordinator.Coordinator {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.c
}

// callCoordinator calls the running coordinator. If Restart kills it during the call, the result is
// discarded, because it may depend on log records that the next coordinator does not have.
func callCoordinator[T any](g *Gavel, call func(*coordinator.Coordinator) (T, error)) (T, error) {
	g.mu.Lock()
	c, killed := g.mu.c, g.mu.killed
	g.mu.Unlock()
	answer, err := call(c)
	if killed.Load() {
		var none T
		return none, fmt.Errorf("%w: %w", txn.ErrUnknown, errKilled)
	}
	return answer, err
}

// waitUntil polls check until it returns "". A timeout fails the test with check's last message.
func (g *Gavel) waitUntil(what string, check func() (string, error)) {
	g.t.Helper()
	for start := time.Now(); ; time.Sleep(pollInterval) {
		left, err := check()
		if err != nil {
			g.t.Fatalf("gaveltest: wait for %s: %v", what, err)
		}
		if left == "" {
			return
		}
		if time.Since(start) > waitTimeout {
			g.t.Fatalf("gaveltest: waited %v for %s: %s", waitTimeout, what, left)
		}
	}
}

// Store returns the KV resource of that name, for use within transactions.
func (g *Gavel) Store(name string) *kvtx.DB { return kvtx.New(name, g.lookUpStore(name)) }

// Value returns the committed value under a key of the KV resource of that name, read outside of
// any transaction. It is empty if the key does not exist.
func (g *Gavel) Value(name, key string) string {
	g.t.Helper()
	entries, err := g.lookUpStore(name).Get(context.Background(), [][]byte{[]byte(key)})
	if err != nil {
		g.t.Fatalf("gaveltest: read %q of %s: %v", key, name, err)
	}
	return string(entries[0].Value)
}

func (g *Gavel) lookUpStore(name string) *kv.Store {
	g.t.Helper()
	s := g.stores[name]
	if s == nil {
		g.t.Fatalf("gaveltest: KV resource %q does not exist in this test", name)
	}
	return s
}

// Restart kills the coordinator as kill -9 would, and starts it again: undecided transactions are
// rolled back, and decided ones are finished. Running calls return an error that wraps
// txn.ErrUnknown.
func (g *Gavel) Restart() {
	g.t.Helper()
	g.mu.Lock()
	old := g.mu.c
	// Cut the coordinator off from the resources before cloning the disk. The clone then has the
	// log records for every call that reached a resource.
	g.mu.killed.Store(true)
	g.mu.disk = g.mu.disk.KillClone()
	clear(g.mu.branches)
	g.mu.Unlock()
	if err := old.Close(); err != nil {
		g.t.Fatalf("gaveltest: end the old coordinator: %v", err)
	}
	g.startCoordinator()
}

// Settle waits until no transaction is running and no resource has a prepared branch. If that takes
// more than a minute, the test fails.
func (g *Gavel) Settle() {
	g.t.Helper()
	g.waitUntil("all transactions to end", func() (string, error) {
		c, ctx := g.currentCoordinator(), context.Background()
		active, err := c.Active(ctx)
		if err != nil || active > 0 {
			return fmt.Sprintf("%d transactions run", active), err
		}
		for _, r := range g.resources {
			listing, err := r.Manager.List(ctx, txn.Fence{Log: c.LogID(), Epoch: c.Epoch()})
			if err != nil {
				return r.Name + ": " + err.Error(), nil
			}
			if n := len(listing.Branches); n > 0 {
				return fmt.Sprintf("%s has %d prepared branches, the first of them %s", r.Name, n,
					listing.Branches[0].Name), nil
			}
		}
		return "", nil
	})
}

// Begin implements client.Decider.
func (g *Gavel) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	isEnlisting := len(r.Attached) == 0
	for _, name := range r.Resources {
		if isEnlisting && g.faults.consume(Begin, name) {
			return txn.Begun{}, txn.Refusef(txn.ReasonNotReady, "resources",
				"gaveltest: FailNext makes %s fail", name).At(name)
		}
	}
	begun, err := callCoordinator(g, func(c *coordinator.Coordinator) (txn.Begun, error) {
		return c.Begin(ctx, r)
	})
	if err == nil && isEnlisting {
		g.mu.Lock()
		g.mu.branches[begun.ID] = begun.Branches
		g.mu.Unlock()
	}
	return begun, err
}

// Commit implements client.Decider.
func (g *Gavel) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	isLast := !r.Intent && r.Delegate == 0
	branches := g.branchesOf(r.ID, isLast)
	if r.Intent && g.hasPrepareFault(branches) {
		// With a logged intent, the prepared branches could commit before the injected No arrives.
		return txn.Result{}, fmt.Errorf("%w: gaveltest: FailNext makes a branch vote No",
			txn.ErrUnknown)
	}
	// A Commit fault must hit the branch's COMMIT, so the client may not send that COMMIT itself.
	r.Attached = slices.DeleteFunc(slices.Clone(r.Attached), func(no txn.BranchNo) bool {
		return g.faults.isPending(Commit, resourceOf(branches, no))
	})
	r.Votes = slices.Clone(r.Votes)
	for i := range r.Votes {
		v := &r.Votes[i]
		if name := resourceOf(branches, v.Branch); v.Vote == txn.VoteYes &&
			g.faults.consume(Prepare, name) {
			v.Vote, v.Reason, v.SQLState = txn.VoteNo, injectedReason, sqlStateSerialization
		}
	}
	if r.Delegate != 0 && g.faults.consume(Prepare, resourceOf(branches, r.Delegate)) {
		r.Votes = append(r.Votes, txn.BranchVote{Branch: r.Delegate, Vote: txn.VoteNo,
			Reason: injectedReason, SQLState: sqlStateSerialization})
		r.Delegate = 0
	}
	result, err := callCoordinator(g, func(c *coordinator.Coordinator) (txn.Result, error) {
		return c.Commit(ctx, r)
	})
	if err == nil && isLast && g.faults.consumeAny(Answer, branches) {
		return txn.Result{}, fmt.Errorf("%w: gaveltest: FailNext loses the answer", txn.ErrUnknown)
	}
	return result, err
}

// branchesOf returns the branches that Begin enlisted, and forgets them if remove is true.
func (g *Gavel) branchesOf(id txn.ID, remove bool) []txn.Enlisted {
	g.mu.Lock()
	defer g.mu.Unlock()
	branches := g.mu.branches[id]
	if remove {
		delete(g.mu.branches, id)
	}
	return branches
}

func (g *Gavel) hasPrepareFault(branches []txn.Enlisted) bool {
	return slices.ContainsFunc(branches, func(b txn.Enlisted) bool {
		return g.faults.isPending(Prepare, b.Resource)
	})
}

func resourceOf(branches []txn.Enlisted, no txn.BranchNo) string {
	for _, b := range branches {
		if b.Branch == no {
			return b.Resource
		}
	}
	return ""
}

// Outcome implements client.Decider.
func (g *Gavel) Outcome(ctx context.Context, id txn.ID) (txn.Result, error) {
	return callCoordinator(g, func(c *coordinator.Coordinator) (txn.Result, error) {
		return c.Outcome(ctx, id)
	})
}

// List returns the transactions that match r, in the order of their ids. With it, a Gavel can be
// the coordinator of a server.Server.
func (g *Gavel) List(ctx context.Context, r txn.ListRequest) ([]txn.Result, error) {
	return g.currentCoordinator().List(ctx, r)
}

// Rollback implements client.Rollbacker.
func (g *Gavel) Rollback(ctx context.Context, id txn.ID, reason string) (txn.Result, error) {
	g.branchesOf(id, true)
	return callCoordinator(g, func(c *coordinator.Coordinator) (txn.Result, error) {
		return c.Rollback(ctx, id, reason)
	})
}

// AwaitDeadlock implements client.Untangler.
func (g *Gavel) AwaitDeadlock(ctx context.Context, w txn.LockWait) (*txn.Deadlock, error) {
	return callCoordinator(g, func(c *coordinator.Coordinator) (*txn.Deadlock, error) {
		return c.AwaitDeadlock(ctx, w)
	})
}

// AwaitCommits implements client.CommitAwaiter.
func (g *Gavel) AwaitCommits(ctx context.Context, b txn.Barrier) error {
	return g.currentCoordinator().AwaitCommits(ctx, b)
}

// StartRead implements client.Snapshotter.
func (g *Gavel) StartRead(ctx context.Context, r txn.ReadStart) (string, error) {
	return g.currentCoordinator().StartRead(ctx, r)
}

// CheckRead implements client.Snapshotter.
func (g *Gavel) CheckRead(ctx context.Context, r txn.ReadCheck) ([]string, error) {
	return g.currentCoordinator().CheckRead(ctx, r)
}

// OpenSnapshots implements client.Isolator.
func (g *Gavel) OpenSnapshots(
	ctx context.Context, r txn.SnapshotRequest,
) (txn.SnapshotLease, error) {
	return g.currentCoordinator().OpenSnapshots(ctx, r)
}

// ReleaseSnapshots implements client.Isolator.
func (g *Gavel) ReleaseSnapshots(ctx context.Context, lease string) {
	g.currentCoordinator().ReleaseSnapshots(ctx, lease)
}

// ValidateBranch implements client.Isolator.
func (g *Gavel) ValidateBranch(ctx context.Context, resource, mark string) error {
	return g.currentCoordinator().ValidateBranch(ctx, resource, mark)
}
