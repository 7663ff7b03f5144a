package witness

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/gavel-tx/gavel/internal/base/adoption"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Config describes a [Group].
type Config struct {
	// Resources holds the log's resources by name. The group does not close them. It ignores
	// resources that do not implement participant.Witness: sidecars, read-only resources, and
	// databases other than PostgreSQL. Defaults to none.
	Resources map[string]participant.Resource
	// File is an additional witness, which must respond to every call. Defaults to none.
	File *File
	// LogServer returns the system identifier of the PostgreSQL server that stores the log, and
	// must not block. A witness on that server would be lost with the log, so its confirmation does
	// not count. Defaults to none, for a log in etcd.
	LogServer func() uint64
	// IsOptional allows the log to run without a confirmation from a witness. An outdated log may
	// then roll back branches of committed transactions. Defaults to false.
	IsOptional bool
	// Logger reports when a resource becomes unreachable or recovers. Defaults to slog.Default.
	Logger *slog.Logger
}

// Group combines the witnesses of a shared log: the resources with a witness table, and an optional
// [File]. Pass it as coordinator.Config.Witness, and [Group.AskAll] as pglog.Config.AskWitnesses.
// It is safe for concurrent use. A log is confirmed if a witness outside its own server accepts it.
//
//	| responses                     | Hello, Check   | AskAll         |
//	|-------------------------------|----------------|----------------|
//	| a witness is ahead of the log | ObjectionError | ObjectionError |
//	| all respond, confirmed        | nil            | nil            |
//	| all respond, not confirmed    | ErrNoWitness   | ErrNoWitness   |
//	| some missing, confirmed       | nil            | ErrNoAnswer    |
//	| some missing, not confirmed   | ErrNoAnswer    | ErrNoAnswer    |
//
// With Config.IsOptional, the log always counts as confirmed. Once it is confirmed, Hello and Check
// wait for the other resources until 500 ms after the call began. They do not wait for a resource
// that missed this deadline last time.
//
// Only the log's owner writes to the resources. Another process may read a position that the owner
// does not know yet, and storing that position would stop the owner.
type Group struct {
	cfg Config
	// ctx is the parent of all calls. Close cancels it.
	ctx   context.Context
	stop  context.CancelFunc
	calls sync.WaitGroup

	mu      sync.Mutex
	members map[string]*member
}

// NewGroup returns a group without contacting any resource. Close the group before its resources.
func NewGroup(cfg Config) *Group {
	cfg.Logger = cmp.Or(cfg.Logger, slog.Default())
	g := &Group{cfg: cfg, members: map[string]*member{}}
	g.ctx, g.stop = context.WithCancel(context.Background())
	for name, r := range cfg.Resources {
		g.Add(name, r)
	}
	return g
}

// Add adds a resource to the group, replacing any resource with the same name.
func (g *Group) Add(name string, r participant.Resource) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.members, name)
	if w, ok := r.(participant.Witness); ok {
		g.members[name] = &member{name: name, witness: w, sem: make(chan struct{}, 1),
			finalFences: map[txn.LogID]storedFinalFence{}}
	}
}

// Remove removes a resource from the group. A call in progress may still complete.
func (g *Group) Remove(name string) { g.Add(name, nil) }

// SetPaused pauses or resumes the calls to a resource. A paused resource counts as not responding.
func (g *Group) SetPaused(name string, isPaused bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m := g.members[name]; m != nil {
		m.isPaused = isPaused
	}
}

func (g *Group) listMembers() []*member {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Collect(maps.Values(g.members))
}

// Close cancels the calls in progress, and waits for them.
func (g *Group) Close() error {
	g.mu.Lock()
	g.stop()
	g.mu.Unlock()
	g.calls.Wait()
	return nil
}

// Hello implements participant.Greeter. Only the log's owner may call it, one call at a time. When
// it returns nil, f is durable at the witnesses that responded. The error wraps an
// [*ObjectionError] if a witness is ahead of f. A late objection is returned by the next call.
func (g *Group) Hello(ctx context.Context, f txn.Fence) error {
	f.Low = 0 // Witnesses do not store Low.
	if adoption.IsFinal(f) {
		return g.askAvailable(ctx, f, storeFinalFence(f))
	}
	for _, m := range g.listMembers() {
		if err := m.beginHello(f); err != nil {
			return err
		}
	}
	update := func(ctx context.Context, m *member) (participant.Witnessed, error) {
		return g.updateMember(ctx, m, f)
	}
	return g.askAvailable(ctx, f, update)
}

// Check is [Group.Hello] for a process that does not own the log, and writes only to the file.
// While the log has an active owner, an objection may just mean that the log has grown past f.
func (g *Group) Check(ctx context.Context, f txn.Fence) error {
	return g.askAvailable(ctx, f, compareWith(f))
}

func compareWith(f txn.Fence) memberCall {
	return func(ctx context.Context, m *member) (participant.Witnessed, error) {
		return m.checkFence(ctx, f)
	}
}

func (g *Group) askAvailable(ctx context.Context, f txn.Fence, call memberCall) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := g.startRound(ctx, call)
	var fileErr error
	if g.cfg.File != nil && f.Epoch == 0 {
		_, _, fileErr = g.cfg.File.checkFence(f)
	} else if g.cfg.File != nil {
		fileErr = g.cfg.File.Hello(ctx, f)
	}
	if isObjection(fileErr) {
		return fileErr
	}
	return cmp.Or(r.awaitResponses(ctx, false), fileErr, r.result(false))
}

// AskAll returns nil if every witness responds and none is ahead of end. The log must not grow
// during the call. AskAll writes nothing. The error wraps an [*ObjectionError] if a witness is
// ahead. It is [ErrNoAnswer] if any resource does not respond in 5 s, because it may be a witness.
func (g *Group) AskAll(ctx context.Context, end txn.Fence) error {
	if g.cfg.File != nil {
		if _, _, err := g.cfg.File.checkFence(end); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := g.startRound(ctx, compareWith(end))
	return cmp.Or(r.awaitResponses(ctx, true), r.result(true))
}

// Used reports whether any witness has recorded a log. A result of false without an error means
// that every resource responded.
func (g *Group) Used(ctx context.Context) (bool, error) {
	if g.cfg.File != nil {
		if isUsed, err := g.cfg.File.Used(); isUsed || err != nil {
			return isUsed, err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := g.startRound(ctx, func(ctx context.Context, m *member) (participant.Witnessed, error) {
		return m.witness.ReadWitness(ctx, 0)
	})
	if err := r.awaitResponses(ctx, true); err != nil {
		return false, fmt.Errorf("witness: look for logs: %w", err)
	}
	if !r.hasLogs && len(r.missing) > 0 {
		return false, r.noAnswerError()
	}
	return r.hasLogs, nil
}
