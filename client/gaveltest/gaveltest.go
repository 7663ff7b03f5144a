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
	// patience bounds every wait of this package.
	patience = time.Minute
	// pause is between two looks.
	pause = 2 * time.Millisecond
	// sweep and grace are those of the coordinator, shorter than in production.
	sweep = 50 * time.Millisecond
	grace = 100 * time.Millisecond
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

// Of returns any other resource. The caller closes manager.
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
		// killed belongs to c.
		killed *atomic.Bool
		// branches are those of the transactions that have not been committed yet.
		branches map[txn.ID][]txn.Enlisted
	}
}

var (
	_ client.Decider     = (*Gavel)(nil)
	_ client.Rollbacker  = (*Gavel)(nil)
	_ client.Snapshotter = (*Gavel)(nil)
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
			Name: r.name, Manager: &faulty{Resource: r.manager, name: r.name, faults: &g.faults,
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
		c := g.current()
		if c == nil {
			return // it did not start, which has failed the test
		}
		if err := c.Close(); err != nil {
			t.Errorf("gaveltest: close the coordinator: %v", err)
		}
	})
	g.open()
	return g
}

func (g *Gavel) newStore(name string) *kv.Store {
	// By this name, package kv knows that the store need not be durable, and opens it on Windows.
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

// open starts a coordinator over the disk, and waits until every resource can be named.
func (g *Gavel) open() {
	g.t.Helper()
	killed := new(atomic.Bool)
	resources := slices.Clone(g.resources)
	for i, r := range resources {
		own := *r.Manager.(*faulty)
		own.killed = killed
		resources[i].Manager = &own
	}
	c, err := coordinator.Open(context.Background(), coordinator.Config{
		Dir: logDir, FS: g.mu.disk, Resources: resources, SegmentSize: segmentSize,
		SweepEvery: sweep, Grace: grace, Version: "gaveltest",
		Logger: slog.New(slog.NewTextHandler(g.t.Output(), nil)),
	})
	if err != nil {
		g.t.Fatalf("gaveltest: start the coordinator: %v", err)
	}
	g.mu.Lock()
	g.mu.c, g.mu.killed = c, killed
	g.mu.Unlock()
	g.until("the resources to be registered", func() (string, error) {
		all, err := c.Resources(context.Background())
		for _, r := range all {
			if !r.Registered || !r.Up {
				return r.Name + " is not", err
			}
		}
		return "", err
	})
}

func (g *Gavel) current() *coordinator.Coordinator {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.c
}

// asked is the answer of the coordinator that runs, unless that is killed meanwhile: what it says
// then may follow from a disk that the next one does not have.
func asked[T any](g *Gavel, ask func(*coordinator.Coordinator) (T, error)) (T, error) {
	g.mu.Lock()
	c, killed := g.mu.c, g.mu.killed
	g.mu.Unlock()
	answer, err := ask(c)
	if killed.Load() {
		var none T
		return none, fmt.Errorf("%w: %w", txn.ErrUnknown, errKilled)
	}
	return answer, err
}

// until waits until look has nothing to say, and fails the test with its last word.
func (g *Gavel) until(what string, look func() (string, error)) {
	g.t.Helper()
	for start := time.Now(); ; time.Sleep(pause) {
		left, err := look()
		if err != nil {
			g.t.Fatalf("gaveltest: wait for %s: %v", what, err)
		}
		if left == "" {
			return
		}
		if time.Since(start) > patience {
			g.t.Fatalf("gaveltest: waited %v for %s: %s", patience, what, left)
		}
	}
}

// Store returns the KV resource of that name, for use within transactions.
func (g *Gavel) Store(name string) *kvtx.DB { return kvtx.New(name, g.store(name)) }

// Value returns the committed value under a key of the KV resource of that name, read outside of
// any transaction. It is empty if the key does not exist.
func (g *Gavel) Value(name, key string) string {
	g.t.Helper()
	entries, err := g.store(name).Get(context.Background(), [][]byte{[]byte(key)})
	if err != nil {
		g.t.Fatalf("gaveltest: read %q of %s: %v", key, name, err)
	}
	return string(entries[0].Value)
}

func (g *Gavel) store(name string) *kv.Store {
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
	// First it reaches no resource any more, and then the disk is taken as it is: what arrived
	// until now follows from records that are on it.
	g.mu.killed.Store(true)
	g.mu.disk = g.mu.disk.KillClone()
	clear(g.mu.branches)
	g.mu.Unlock()
	if err := old.Close(); err != nil {
		g.t.Fatalf("gaveltest: end the old coordinator: %v", err)
	}
	g.open()
}

// Settle waits until no transaction is running and no resource has a prepared branch. If that takes
// more than ten seconds, the test fails.
func (g *Gavel) Settle() {
	g.t.Helper()
	g.until("all transactions to end", func() (string, error) {
		c, ctx := g.current(), context.Background()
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
	for _, name := range r.Resources {
		if g.faults.take(Begin, name) {
			return txn.Begun{}, txn.Refusef(txn.ReasonNotReady, "resources",
				"gaveltest: FailNext makes %s fail", name).At(name)
		}
	}
	begun, err := asked(g, func(c *coordinator.Coordinator) (txn.Begun, error) {
		return c.Begin(ctx, r)
	})
	if err == nil {
		g.mu.Lock()
		g.mu.branches[begun.ID] = begun.Branches
		g.mu.Unlock()
	}
	return begun, err
}

// Commit implements client.Decider.
func (g *Gavel) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	branches := g.branchesOf(r.ID, !r.Intent)
	if r.Intent && g.anyWaits(branches) {
		// What is announced could be found prepared, and be committed, before a vote says no.
		return txn.Result{}, fmt.Errorf("%w: gaveltest: FailNext makes a branch vote No",
			txn.ErrUnknown)
	}
	r.Votes = slices.Clone(r.Votes)
	for i := range r.Votes {
		v := &r.Votes[i]
		if name := resourceOf(branches, v.Branch); v.Vote == txn.VoteYes &&
			g.faults.take(Prepare, name) {
			v.Vote, v.Reason, v.SQLState = txn.VoteNo, testsReason, serialization
		}
	}
	result, err := asked(g, func(c *coordinator.Coordinator) (txn.Result, error) {
		return c.Commit(ctx, r)
	})
	if err == nil && !r.Intent && g.faults.takeAny(Answer, branches) {
		return txn.Result{}, fmt.Errorf("%w: gaveltest: FailNext loses the answer", txn.ErrUnknown)
	}
	return result, err
}

// branchesOf are those that Begin told, for the last time if so said.
func (g *Gavel) branchesOf(id txn.ID, last bool) []txn.Enlisted {
	g.mu.Lock()
	defer g.mu.Unlock()
	branches := g.mu.branches[id]
	if last {
		delete(g.mu.branches, id)
	}
	return branches
}

func (g *Gavel) anyWaits(branches []txn.Enlisted) bool {
	return slices.ContainsFunc(branches, func(b txn.Enlisted) bool {
		return g.faults.waits(Prepare, b.Resource)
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
	return asked(g, func(c *coordinator.Coordinator) (txn.Result, error) {
		return c.Outcome(ctx, id)
	})
}

// List returns the transactions that match r, in the order of their ids. With it, a Gavel can be
// the coordinator of a server.Server.
func (g *Gavel) List(ctx context.Context, r txn.ListRequest) ([]txn.Result, error) {
	return g.current().List(ctx, r)
}

// Rollback implements client.Rollbacker.
func (g *Gavel) Rollback(ctx context.Context, id txn.ID, reason string) (txn.Result, error) {
	g.branchesOf(id, true)
	return asked(g, func(c *coordinator.Coordinator) (txn.Result, error) {
		return c.Rollback(ctx, id, reason)
	})
}

// AwaitDeadlock implements client.Untangler.
func (g *Gavel) AwaitDeadlock(ctx context.Context, w txn.LockWait) (*txn.Deadlock, error) {
	return asked(g, func(c *coordinator.Coordinator) (*txn.Deadlock, error) {
		return c.AwaitDeadlock(ctx, w)
	})
}

// AwaitCommits implements client.CommitAwaiter.
func (g *Gavel) AwaitCommits(ctx context.Context, b txn.Barrier) error {
	return g.current().AwaitCommits(ctx, b)
}

// StartRead implements client.Snapshotter.
func (g *Gavel) StartRead(ctx context.Context, r txn.ReadStart) (string, error) {
	return g.current().StartRead(ctx, r)
}

// CheckRead implements client.Snapshotter.
func (g *Gavel) CheckRead(ctx context.Context, r txn.ReadCheck) ([]string, error) {
	return g.current().CheckRead(ctx, r)
}
