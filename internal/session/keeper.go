package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// maxEnded bounds the ended branches whose names and votes are kept.
	maxEnded = 10_000
	// maxLogs bounds the logs whose epochs are remembered.
	maxLogs = 1024
)

// Config describes a Keeper.
type Config struct {
	// Resource handles prepared branches and branches that run elsewhere. The Keeper owns it and
	// closes it in Close.
	Resource participant.Resource
	// Database opens the sessions. The Keeper owns it and closes it in Close.
	Database Database
	// Identity returns the identity of the resource's database. Sessions at another database are
	// rejected. Defaults to no check; the coordinator also checks the identity of each vote.
	Identity func() txn.Identity
	// MaxSessions bounds the number of concurrent sessions. Defaults to 64.
	MaxSessions int
	// Idle is how long a session may wait for its next statement, or for its coordinator. Defaults
	// to 1 minute.
	Idle time.Duration
	// Life is the maximum age of an unprepared session. Defaults to 1 hour.
	Life time.Duration
	// PrepareLimit bounds one PREPARE, or ROLLBACK, at the database. Defaults to 10 s.
	PrepareLimit time.Duration
}

// Default limits.
const (
	DefaultSessions = 64
	DefaultIdle     = time.Minute
)

func (c Config) withDefaults() Config {
	if c.Identity == nil {
		c.Identity = func() txn.Identity { return txn.Identity{} }
	}
	c.MaxSessions = cmp.Or(c.MaxSessions, DefaultSessions)
	c.Idle = cmp.Or(c.Idle, DefaultIdle)
	c.Life = cmp.Or(c.Life, time.Hour)
	c.PrepareLimit = cmp.Or(c.PrepareLimit, 10*time.Second)
	return c
}

// Keeper wraps a resource and manages its client sessions. It implements Runner and
// participant.Resource, Delegate, Describer and Closer. It does not support one-phase commit, even
// if the wrapped resource does. It is safe for concurrent use.
type Keeper struct {
	cfg Config
	// wg counts the branches that have not ended.
	wg sync.WaitGroup

	mu struct {
		sync.Mutex
		closed bool
		fences map[txn.LogID]txn.Fence
		live   map[txn.Name]*branch
		// ended holds the votes of names that can no longer be attached. order lists those names,
		// the oldest first. For votes other than No and ReadOnly, the wrapped resource is queried.
		ended map[txn.Name]participant.Vote
		order []txn.Name
	}
}

var (
	_ Runner                = (*Keeper)(nil)
	_ participant.Resource  = (*Keeper)(nil)
	_ participant.Delegate  = (*Keeper)(nil)
	_ participant.Describer = (*Keeper)(nil)
	_ participant.Closer    = (*Keeper)(nil)
)

// New creates a Keeper. Config.Resource and Config.Database are required.
func New(cfg Config) (*Keeper, error) {
	if cfg.Resource == nil || cfg.Database == nil {
		return nil, errors.New("session: New needs a resource and a database")
	}
	if cfg.MaxSessions < 0 || cfg.Idle < 0 || cfg.Life < 0 || cfg.PrepareLimit < 0 {
		return nil, errors.New("session: limits must not be negative")
	}
	k := &Keeper{cfg: cfg.withDefaults()}
	k.mu.fences = map[txn.LogID]txn.Fence{}
	k.mu.live = map[txn.Name]*branch{}
	k.mu.ended = map[txn.Name]participant.Vote{}
	return k, nil
}

// Attach implements Runner. The name must not have been attached before, and its coordinator must
// not have asked for its rollback.
func (k *Keeper) Attach(ctx context.Context, a Attachment) (Branch, error) {
	b, err := k.registerBranch(a)
	if err != nil {
		return nil, err
	}
	defer b.releaseOnPanic()
	opening, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(b.ctx, cancel)()
	conn, err := k.cfg.Database.Open(opening, a.Name, a.Options)
	if err == nil {
		b.conn = conn
		err = k.checkIdentity(conn)
	}
	if err != nil {
		b.releaseConn(err)
		return nil, fmt.Errorf("session: attach %s: %w", a.Name, err)
	}
	if err := b.markOpen(); err != nil {
		return nil, fmt.Errorf("session: attach %s: %w", a.Name, err)
	}
	return b, nil
}

// registerBranch adds a branch in the opening state, without a connection.
func (k *Keeper) registerBranch(a Attachment) (*branch, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, hasEnded := k.mu.ended[a.Name]
	switch {
	case k.mu.closed:
		return nil, txn.Refusef(txn.ReasonShutdown, "", "the participant is shutting down")
	case hasEnded || k.mu.live[a.Name] != nil:
		return nil, txn.Refusef(txn.ReasonInvalid, "prepared_name",
			"a session for %s was already attached or has ended; each branch can have one session",
			a.Name)
	case len(k.mu.live) >= k.cfg.MaxSessions:
		return nil, txn.Refusef(txn.ReasonOverloaded, "",
			"%d sessions are already open, which is the limit", k.cfg.MaxSessions)
	}
	b := &branch{keeper: k, name: a.Name, done: make(chan struct{}),
		epoch: max(a.Epoch, k.mu.fences[a.Name.Log].Epoch)}
	b.ctx, b.cancel = context.WithCancelCause(context.Background())
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.idleTimer = time.AfterFunc(k.cfg.Idle, b.onIdleTimeout)
	b.mu.idleTimer.Stop() // releaseConn starts the timer
	b.mu.lifeTimer = time.AfterFunc(k.cfg.Life, func() {
		b.abort(b.timeoutVote("was open for", k.cfg.Life))
	})
	k.mu.live[a.Name] = b
	k.wg.Add(1)
	return b, nil
}

// checkIdentity returns an error unless conn is connected to the resource's database.
func (k *Keeper) checkIdentity(conn Conn) error {
	want, got := k.cfg.Identity(), conn.Identity()
	if want.IsZero() || got == want {
		return nil
	}
	return txn.Refusef(txn.ReasonNotReady, "", "the SQL URL leads to database %s, but the "+
		"resource is %s; correct the URL (--sql, --execute)", got, want)
}

// replaceWithVote removes an ended branch and keeps only its vote.
func (k *Keeper) replaceWithVote(b *branch, v participant.Vote) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.mu.live, b.name)
	k.recordVoteLocked(b.name, v)
}

// recordVoteLocked stores the first vote for a name, which prevents later attachments.
func (k *Keeper) recordVoteLocked(n txn.Name, v participant.Vote) {
	if _, known := k.mu.ended[n]; known {
		return
	}
	k.mu.ended[n] = v
	k.mu.order = append(k.mu.order, n)
	if len(k.mu.order) > maxEnded {
		delete(k.mu.ended, k.mu.order[0])
		k.mu.order = k.mu.order[1:]
	}
}

// findBranch returns the live branch, or its final vote if that is No or ReadOnly. Otherwise both
// results are nil.
func (k *Keeper) findBranch(n txn.Name) (*branch, *participant.Vote) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if b := k.mu.live[n]; b != nil {
		return b, nil
	}
	if v, ok := k.mu.ended[n]; ok && (v.Vote == txn.VoteNo || v.Vote == txn.VoteReadOnly) {
		return nil, &v
	}
	return nil, nil
}

// Drain starts a shutdown. It rejects new sessions and rolls back all sessions that are not being
// prepared. Drain does not block and is idempotent.
func (k *Keeper) Drain() {
	k.mu.Lock()
	k.mu.closed = true
	var all []*branch
	for _, b := range k.mu.live {
		all = append(all, b)
	}
	k.mu.Unlock()
	for _, b := range all {
		b.abort(participant.Vote{Vote: txn.VoteNo, Reason: "the participant was shut down",
			SQLState: retryState})
	}
}

// Close rolls back all sessions, waits for sessions that are being prepared, and closes the
// database and the resource. Close is idempotent.
func (k *Keeper) Close() error {
	k.Drain()
	k.wg.Wait()
	err := k.cfg.Database.Close()
	if c, ok := k.cfg.Resource.(participant.Closer); ok {
		err = errors.Join(err, c.Close())
	}
	return err
}
