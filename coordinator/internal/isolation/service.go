// Package isolation is the coordinator's share of snapshots and serializable transactions across
// databases. It runs outside the coordinator's loop, and keeps nothing durable.
//
//	votes with marks ─▶ gate, shared ─▶ validate at each database ─▶ the state machine
//	writer ─────────────────────────────────────────────────────┬─▶ export and check ─▶ lease
//	serializable reader ─▶ gate, exclusive ─▶ await decisions ──┘
//
// Transactions enter the gate in a serial order. So a reader sees a prefix of that order if it
// closes the gate and waits for the transactions inside. docs/internals/serializable.md has the
// proof.
package isolation

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/base/snapshotset"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Config connects a [Service] to its coordinator. All fields are required.
type Config struct {
	Checker snapshotset.Checker
	// Resource returns nil for an unknown name.
	Resource func(name string) participant.Resource
	// Query runs f in the loop, after all requests that were posted earlier. After an error, f may
	// still run.
	Query func(ctx context.Context, f func(*protocol.Machine)) error
}

// Service serves one epoch. It is safe for concurrent use.
type Service struct {
	cfg         Config
	tasks       *tasks
	gate        gate
	leases      leases
	validations batcher[string, map[string]bool]
	openings    batcher[*lease, *exportSet]
	// overtaken maps the txn.Identity of a database to a []txn.Name: the branches that were
	// prepared there when the last serializable reader got its snapshot.
	overtaken sync.Map
	// lastOvertaking is when a reader last made a transaction roll back, or nil.
	lastOvertaking atomic.Pointer[time.Time]
}

// New returns a service that stops when ctx ends. The caller must call Wait.
func New(ctx context.Context, cfg Config) *Service {
	return &Service{cfg: cfg, tasks: &tasks{ctx: ctx}}
}

// Wait returns when the service has stopped, and has returned all database connections.
func (s *Service) Wait() {
	<-s.tasks.ctx.Done()
	s.tasks.mu.Lock()
	s.tasks.isStopped = true
	s.tasks.mu.Unlock()
	s.tasks.wg.Wait()
}

// tasks owns the goroutines of a service.
type tasks struct {
	ctx       context.Context
	wg        sync.WaitGroup
	mu        sync.Mutex
	isStopped bool
}

var errStopped = errors.New("the coordinator has stopped")

// start runs f in a new goroutine. It reports false if the service has stopped.
func (t *tasks) start(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.isStopped {
		t.wg.Go(f)
	}
	return !t.isStopped
}

func (s *Service) findIsolator(resource string) (participant.Isolator, error) {
	if isolator, ok := s.cfg.Resource(resource).(participant.Isolator); ok {
		return isolator, nil
	}
	return nil, errors.ErrUnsupported
}

// newRefusal converts the error of a resource. It returns nil for nil.
func newRefusal(resource string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errors.ErrUnsupported):
		return txn.Refusef(txn.ReasonInvalid, "resources", "this isolation level needs a "+
			"PostgreSQL primary at %q, and a current sidecar if it has one: %v", resource, err).
			At(resource)
	}
	return txn.Refusef(txn.ReasonNotReady, "resources", "%q: %v", resource, err).At(resource)
}
