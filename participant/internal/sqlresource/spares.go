package sqlresource

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/gavel-tx/gavel/participant"
)

// sparePercent limits the spare connections of a process, in percent of the connections that its
// login may have at a server. Otherwise the standbys of many databases would fill the server.
const sparePercent = 10

// Purpose selects a spare connection. Recovery needs one connection for each purpose, so a growing
// pool must not take both.
type Purpose int

// The purposes of spare connections.
const (
	// ForControl is the session that holds the resolver lock.
	ForControl Purpose = iota
	// ForPool is the first session of the pool.
	ForPool
	spareCount = iota
)

// SpareDialect holds the database-specific operations of [Spares].
type SpareDialect[S Session] struct {
	// Dial connects without identifying the server, which may be replaced before a takeover.
	Dial func(context.Context) (S, error)
	// Count returns the Server, Used and Limit of the session's server, and the connection limit of
	// the session's login, which is at most Limit.
	Count func(context.Context, S) (_ participant.Connections, loginLimit int, _ error)
	// Reset gives a session the state that it had after Dial, in at least one round trip.
	Reset func(context.Context, S) error
	// IsFull reports whether a connection was refused because of a connection limit.
	IsFull func(error) bool
}

// Spares holds the connections that a standby coordinator needs for recovery. Sessions that wait
// for a prepared branch can fill the server, and they take each connection that becomes free.
//
// A spare connection is used only after the server has refused a new connection, so a stale spare
// cannot delay an ordinary takeover. Spares is safe for concurrent use.
type Spares[S Session] struct {
	dialect SpareDialect[S]
	discard func(S)
	// mustClose asks the holder of sem to close the sessions.
	mustClose atomic.Bool
	// sem is a one-slot semaphore that guards the fields below, and the use of the sessions.
	sem      chan struct{}
	sessions map[Purpose]S
	// server is the key under which budgets.spares counts this set, or empty.
	server string
}

// NewSpares returns an empty set. Close the set before the resource.
func (r *Resource[S]) NewSpares(d SpareDialect[S]) *Spares[S] {
	return &Spares[S]{dialect: d, discard: r.pool.discardSession, sem: make(chan struct{}, 1),
		sessions: map[Purpose]S{}}
}

func (p *Spares[S]) lock(ctx context.Context) error {
	select {
	case p.sem <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (p *Spares[S]) unlock() {
	if p.mustClose.Swap(false) {
		for purpose := range p.sessions {
			p.discardLocked(purpose)
		}
	}
	if len(p.sessions) == 0 && p.server != "" {
		budgets.Lock()
		if budgets.spares[p.server] -= spareCount; budgets.spares[p.server] == 0 {
			delete(budgets.spares, p.server)
		}
		budgets.Unlock()
		p.server = ""
	}
	<-p.sem
	p.closeIfRequested() // Close may have found sem taken after the check above.
}

func (p *Spares[S]) closeIfRequested() {
	if !p.mustClose.Load() {
		return
	}
	select {
	case p.sem <- struct{}{}:
		p.unlock()
	default:
	}
}

// Open replaces the connections that are missing or broken. It returns an error if the server has
// no room for them.
func (p *Spares[S]) Open(ctx context.Context) error {
	if err := p.lock(ctx); err != nil {
		return err
	}
	for purpose := range p.sessions {
		p.resetLocked(ctx, purpose)
	}
	p.unlock()
	for purpose := range Purpose(spareCount) {
		if err := p.openIfMissing(ctx, purpose); err != nil {
			return err
		}
	}
	return nil
}

func (p *Spares[S]) openIfMissing(ctx context.Context, purpose Purpose) error {
	if err := p.lock(ctx); err != nil {
		return err
	}
	defer p.unlock()
	if _, isOpen := p.sessions[purpose]; isOpen {
		return nil
	}
	s, err := p.dialect.Dial(ctx)
	if err != nil {
		return err
	}
	p.sessions[purpose] = s
	if p.server != "" {
		return nil
	}
	if err = p.reserveLocked(ctx, s); err != nil {
		p.discardLocked(purpose)
	}
	return err
}

// reserveLocked counts the set against the limit at the server of s. The last connections of a
// server are left to the log's owner.
func (p *Spares[S]) reserveLocked(ctx context.Context, s S) error {
	c, limit, err := p.dialect.Count(ctx, s)
	if err != nil {
		return fmt.Errorf("count the server's connections: %w", err)
	}
	if shortage := c.Shortage(); shortage != "" {
		return errors.New("the server " + shortage)
	}
	budgets.Lock()
	defer budgets.Unlock()
	if 100*(budgets.spares[c.Server]+spareCount) > sparePercent*limit {
		return fmt.Errorf("spare connections may take at most %d %% of the %d allowed connections",
			sparePercent, limit)
	}
	budgets.spares[c.Server] += spareCount
	p.server = c.Server
	return nil
}

// Take hands over a spare connection in place of a connection that failed with dialErr. It returns
// dialErr unless the server is full and the spare exists. The caller must verify the server.
func (p *Spares[S]) Take(ctx context.Context, purpose Purpose, dialErr error) (s S, _ error) {
	if !p.dialect.IsFull(dialErr) || p.lock(ctx) != nil {
		return s, dialErr
	}
	defer p.unlock()
	s, isOpen := p.sessions[purpose]
	if !isOpen {
		return s, dialErr
	}
	delete(p.sessions, purpose)
	return s, nil
}

// Borrow is like [Spares.Take], but lends any spare connection for one call of use.
func (p *Spares[S]) Borrow(ctx context.Context, dialErr error, use func(S) error) error {
	if !p.dialect.IsFull(dialErr) || p.lock(ctx) != nil {
		return dialErr
	}
	defer p.unlock()
	for _, purpose := range []Purpose{ForPool, ForControl} {
		if s, isOpen := p.sessions[purpose]; isOpen {
			err := use(s)
			p.resetLocked(ctx, purpose)
			return err
		}
	}
	return dialErr
}

// resetLocked closes a session that cannot be reset. The next Open reports a lasting failure.
func (p *Spares[S]) resetLocked(ctx context.Context, purpose Purpose) {
	if p.dialect.Reset(ctx, p.sessions[purpose]) != nil {
		p.discardLocked(purpose)
	}
}

func (p *Spares[S]) discardLocked(purpose Purpose) {
	p.discard(p.sessions[purpose])
	delete(p.sessions, purpose)
}

// Close closes the connections that were not taken. It does not wait for a running call, whose
// database may be silent; that call closes the connections when it ends. Open may be called again.
func (p *Spares[S]) Close() {
	p.mustClose.Store(true)
	p.closeIfRequested()
}
