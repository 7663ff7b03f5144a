// Package servicetest runs the conformance suite of package participanttest against your service
// and its journal.
//
//	func TestService(t *testing.T) {
//		servicetest.Run(t, func(dir string) (*servicetest.Instance, error) { … })
//	}
//
// The suite simulates a crash by copying the directory of the running service and opening the copy.
// For a service with an external database, use [RunCrashing]. The suite also cancels calls at the
// points where they check their context, and retries with and without a restart. The service and
// its journal must stay consistent.
package servicetest

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/participanttest"
	"github.com/gavel-tx/gavel/participant/service"
	"github.com/gavel-tx/gavel/txn"
)

// Instance is an open instance of the service under test. All fields except Close must be set.
type Instance struct {
	Resource *service.Resource
	// Work makes a change in the branch through the service's own API. Effect must find the change
	// under key after the commit. Different keys must not conflict.
	Work func(ctx context.Context, branch txn.Name, call uint64, key string) error
	// Effect reports whether the change under key is visible outside of branches.
	Effect func(ctx context.Context, key string) (bool, error)
	// Close, if not nil, releases the service's resources. It is called after Resource.Close.
	Close func() error
}

// Opener opens the service on the store in dir, and creates the store if dir is empty. If another
// process has the store open, it must fail within about a second.
type Opener func(dir string) (*Instance, error)

// Run runs the suite on a fresh store and returns the results.
func Run(t *testing.T, open Opener) *participanttest.Report {
	t.Helper()
	root := t.TempDir()
	s := &fixture{open: open, dir: filepath.Join(root, "0")}
	if err := os.Mkdir(s.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	crashes := 0
	s.crash = func(t *testing.T, _ *Instance) {
		t.Helper()
		crashes++
		next := filepath.Join(root, strconv.Itoa(crashes))
		// The store is idle, so the copy matches what a crash would leave on disk.
		if err := os.CopyFS(next, os.DirFS(s.dir)); err != nil {
			t.Fatalf("copy the store: %v", err)
		}
		s.dir = next
	}
	return s.run(t)
}

// RunCrashing is like [Run], for a service that stores data outside its directory. crash must
// terminate the instance abruptly and release its locks on the store. The next call of open must
// find all durable data. The suite neither uses nor closes a crashed instance.
func RunCrashing(
	t *testing.T, open Opener, crash func(t *testing.T, i *Instance),
) *participanttest.Report {
	t.Helper()
	return (&fixture{open: open, dir: t.TempDir(), crash: crash, crashCloses: true}).run(t)
}

func (s *fixture) run(t *testing.T) *participanttest.Report {
	t.Helper()
	report := participanttest.Run(t, participanttest.Harness{
		Open:    s.openResource,
		Begin:   s.beginWork,
		Effect:  hasEffect,
		Resolve: s.resolveManually,
		Crash:   s.crashAndReopen,
		Traits:  participanttest.Traits{Proof: participanttest.ProofMemory, Undecided: true},
	})
	s.runCancelCases(t, report)
	return report
}

// fixture opens and crashes the store under test.
type fixture struct {
	open  Opener
	crash func(*testing.T, *Instance)
	// crashCloses is true if a crashed instance must not be closed again.
	crashCloses bool
	dir         string
	// lastFence is the newest fence of the suite's log. epoch is the newest epoch of cancelLog.
	lastFence txn.Fence
	epoch     txn.Epoch
}

// resource presents an instance to the suite as one resource.
type resource struct {
	*service.Resource
	instance *Instance

	mu     sync.Mutex
	closed bool
}

// Close closes the instance, once.
func (r *resource) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil
	}
	r.closed = true
	err := r.Resource.Close()
	if r.instance.Close != nil {
		err = errors.Join(err, r.instance.Close())
	}
	return err
}

// markClosed makes Close a no-op for a crashed instance.
func (r *resource) markClosed() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
}

func (r *resource) isClosed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.closed
}

func (s *fixture) openResource(*testing.T) (participant.Resource, error) {
	i, err := s.open(s.dir)
	if err != nil {
		return nil, err
	}
	return &resource{Resource: i.Resource, instance: i}, nil
}

func (s *fixture) crashAndReopen(t *testing.T, r participant.Resource) participant.Resource {
	t.Helper()
	s.crash(t, r.(*resource).instance)
	if s.crashCloses {
		r.(*resource).markClosed()
	}
	next, err := s.openResource(t)
	if err != nil {
		t.Fatalf("open after the crash: %v", err)
	}
	t.Cleanup(func() {
		if err := next.(*resource).Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return next
}

func hasEffect(t *testing.T, r participant.Resource, key string) bool {
	t.Helper()
	there, err := r.(*resource).instance.Effect(t.Context(), key)
	if err != nil {
		t.Fatalf("look for the effect: %v", err)
	}
	return there
}

// resolveManually finishes a branch without evidence, as an operator would.
func (s *fixture) resolveManually(t *testing.T, r participant.Resource, n txn.Name, commit bool) {
	t.Helper()
	finish := r.Rollback
	if commit {
		finish = r.Commit
	}
	if _, err := finish(t.Context(), s.lastFence, []participant.Branch{{Name: n}}); err != nil {
		t.Fatalf("resolve: %v", err)
	}
}

func (s *fixture) beginWork(
	t *testing.T, r participant.Resource, f txn.Fence, n txn.Name, key string,
) participanttest.Work {
	t.Helper()
	w := &work{resource: r.(*resource), fence: f, name: n}
	s.lastFence = f
	// Send Hello first, because work that begins in an older epoch is dropped.
	if err := w.resource.Hello(t.Context(), f); err != nil {
		t.Fatalf("hello: %v", err)
	}
	if err := w.resource.instance.Work(t.Context(), n, 1, key); err != nil {
		t.Fatalf("work: %v", err)
	}
	return w
}

// work implements participanttest.Work.
type work struct {
	resource *resource
	fence    txn.Fence
	name     txn.Name
}

func (w *work) Prepare(t *testing.T) participant.Vote {
	t.Helper()
	votes, err := w.resource.Prepare(t.Context(), w.fence, []participant.Branch{{Name: w.name}})
	if err != nil {
		t.Fatalf("prepare: %v", err)
	}
	return votes[0]
}

var errStep = errors.New("servicetest: a step fails")

func (w *work) Fail(t *testing.T) {
	t.Helper()
	err := w.resource.Work(t.Context(), w.name, 2, func(context.Context) error { return errStep })
	if !errors.Is(err, errStep) {
		t.Fatalf("the failing step: %v", err)
	}
}

func (w *work) Abandon(t *testing.T) {
	t.Helper()
	if w.resource.isClosed() {
		return // the crash has already ended the branch
	}
	if err := w.resource.Abandon(t.Context(), w.name); err != nil {
		t.Fatalf("abandon: %v", err)
	}
}
