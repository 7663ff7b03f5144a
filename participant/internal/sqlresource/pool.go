package sqlresource

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Session is one connection to a verified server. It belongs to one goroutine at a time.
type Session interface {
	comparable
	// Lost reports whether the connection is unusable. err is the result of its last use.
	Lost(err error) bool
	// Idle reports whether the session is outside a transaction.
	Idle() bool
	// Discard closes the connection, which releases its locks at the server. It does not block on a
	// broken network. If closing continues in the background, the returned channel is closed on
	// completion. Otherwise the channel is nil.
	Discard() <-chan struct{}
}

const (
	// idleTimeout is how long an unused session stays open.
	idleTimeout = 10 * time.Second
	// pollPatience is how long a poll waits for a busy session. Without the wait, overlapping polls
	// would keep a second session open at an idle database.
	pollPatience = 250 * time.Millisecond
	// recheckInterval is how often a waiting call checks whether the pool may grow.
	recheckInterval = 50 * time.Millisecond
	// growthBackoff is how long a pool with sessions does not grow after a failed connect.
	growthBackoff = time.Second
)

// growth says when a call that finds no idle session may connect.
type growth uint8

const (
	growAtOnce growth = iota
	// growLate connects after pollPatience, or at once if the pool is empty.
	growLate
	// growNever returns ErrNoSession where growLate would connect.
	growNever
)

// pool is a bounded set of sessions. A general-purpose pool would hide each connection's server,
// and the log that the connection works for.
type pool[S Session] struct {
	dialect Dialect[S]
	maxSize int
	share   share
	// needsReserve reports whether the last session must stay open. Sessions that wait for a
	// prepared branch can fill the server, and only an open session can then finish the branch.
	needsReserve func() bool
	// inUse counts the sessions that are acquired or connecting.
	inUse sync.WaitGroup

	mu sync.Mutex
	// idle is ordered by the time of the last use. reaper closes its old sessions, or is nil.
	idle   []idleSession[S]
	reaper *time.Timer
	// waiters has the wake-up channel of each waiting call, in order of arrival.
	waiters []chan struct{}
	// generations maps each open session to the pool generation in which it connected.
	generations map[S]int
	generation  int
	connecting  int
	// connectErr is the result of the last connect, which ended at connectedAt.
	connectErr  error
	connectedAt time.Time
	closing     []<-chan struct{}
	closed      bool
}

type idleSession[S Session] struct {
	session S
	since   time.Time
}

// acquire takes an idle session, connects, or waits for a session. If the connect fails while other
// sessions are open, acquire waits for one of those sessions.
func (p *pool[S]) acquire(ctx context.Context, g growth) (S, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		s, mustConnect, err := p.awaitTurnLocked(ctx, g)
		if !mustConnect {
			return s, err
		}
		s, err = p.connectLocked(ctx)
		_, isHeld := errors.AsType[*heldError](err)
		if err == nil || isHeld || len(p.generations) == 0 || ctx.Err() != nil {
			return s, err
		}
	}
}

// awaitTurnLocked returns the most recently used idle session, or the permission to connect. It
// releases p.mu while it waits.
func (p *pool[S]) awaitTurnLocked(
	ctx context.Context, g growth,
) (s S, mustConnect bool, err error) {
	wakeup, began := make(chan struct{}, 1), time.Now()
	p.waiters = append(p.waiters, wakeup)
	defer func() {
		p.waiters = slices.DeleteFunc(p.waiters, func(w chan struct{}) bool { return w == wakeup })
		p.wakeLocked(len(p.idle))
	}()
	for ctx.Err() == nil {
		size := len(p.generations) + p.connecting
		switch last := len(p.idle) - 1; {
		case p.closed:
			return s, false, ErrClosed
		case slices.Index(p.waiters, wakeup) <= last:
			s, p.idle = p.idle[last].session, p.idle[:last]
			p.inUse.Add(1)
			return s, false, nil
		case size > 0 && g != growAtOnce && time.Since(began) < pollPatience:
		case g == growNever:
			return s, false, ErrNoSession
		case len(p.generations) > 0 && p.connectErr != nil &&
			time.Since(p.connectedAt) < growthBackoff:
		case size < p.maxSize && p.share.tryGrow():
			return s, true, nil
		}
		p.mu.Unlock()
		select {
		case <-wakeup:
		case <-time.After(recheckInterval):
		case <-ctx.Done():
		}
		p.mu.Lock()
	}
	err = fmt.Errorf("%s: wait for a connection: %w", p.dialect.Name, context.Cause(ctx))
	if p.connectErr != nil {
		err = fmt.Errorf("%w (last attempt: %v)", err, p.connectErr)
	}
	return s, false, err
}

// wakeLocked wakes the first n waiting calls.
func (p *pool[S]) wakeLocked(n int) {
	for _, wakeup := range p.waiters[:min(n, len(p.waiters))] {
		select {
		case wakeup <- struct{}{}:
		default:
		}
	}
}

// connectLocked opens a session that p.share has counted. It releases p.mu meanwhile.
func (p *pool[S]) connectLocked(ctx context.Context) (S, error) {
	generation := p.generation
	p.connecting++
	p.inUse.Add(1)
	p.mu.Unlock()
	s, server, err := p.dialect.Connect(ctx)
	p.mu.Lock()
	p.connecting--
	p.connectErr, p.connectedAt = err, time.Now()
	p.wakeLocked(len(p.waiters))
	if err != nil {
		p.share.shrink()
		p.inUse.Done()
		return s, err
	}
	p.generations[s] = generation
	p.share.moveTo(server)
	return s, nil
}

// release returns a session to the pool. If its connection was lost, all idle sessions are closed
// too, because a restart or failover has probably broken them.
func (p *pool[S]) release(s S, isLost bool) {
	defer p.inUse.Done()
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case isLost:
		p.discardLocked(s)
		p.dropIdleLocked()
	case p.generations[s] != p.generation || p.closed || !s.Idle(),
		len(p.generations) > 1 && p.share.isTooLarge():
		p.discardLocked(s)
	default:
		p.idle = append(p.idle, idleSession[S]{s, time.Now()})
		p.wakeLocked(len(p.idle))
		if p.reaper == nil {
			p.reaper = time.AfterFunc(idleTimeout, p.closeUnused)
		}
	}
}

// closeUnused closes the sessions that were idle for idleTimeout, except the reserve.
func (p *pool[S]) closeUnused() {
	needsReserve := p.needsReserve()
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.idle) > 0 && time.Since(p.idle[0].since) >= idleTimeout &&
		(len(p.generations) > 1 || !needsReserve) {
		p.discardLocked(p.idle[0].session)
		p.idle = slices.Delete(p.idle, 0, 1)
	}
	if p.reaper = nil; len(p.idle) > 0 {
		p.reaper = time.AfterFunc(max(idleTimeout-time.Since(p.idle[0].since), time.Second),
			p.closeUnused)
	}
}

// recycleAll closes idle sessions now, and sessions in use when they are released.
func (p *pool[S]) recycleAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.generation++
	p.dropIdleLocked()
}

func (p *pool[S]) dropIdleLocked() {
	for _, idle := range p.idle {
		p.discardLocked(idle.session)
	}
	p.idle = nil
}

// discardLocked closes a session. It tracks a close that continues in the background, so pool.close
// can wait for it.
func (p *pool[S]) discardLocked(s S) {
	if _, isPooled := p.generations[s]; isPooled {
		delete(p.generations, s)
		p.share.shrink()
		p.wakeLocked(len(p.waiters))
	}
	if gone := s.Discard(); gone != nil {
		p.closing = append(p.closing, gone)
	}
	alive := p.closing[:0]
	for _, gone := range p.closing {
		select {
		case <-gone:
		default:
			alive = append(alive, gone)
		}
	}
	p.closing = alive
}

// discardSession closes a control session or a spare connection.
func (p *pool[S]) discardSession(s S) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.discardLocked(s)
}

// close closes all sessions. It waits for sessions in use and for background closes.
func (p *pool[S]) close() {
	p.mu.Lock()
	p.closed = true
	p.dropIdleLocked()
	p.wakeLocked(len(p.waiters))
	if p.reaper != nil {
		p.reaper.Stop()
	}
	p.mu.Unlock()
	p.inUse.Wait()
	p.share.moveTo(Server{})
	p.mu.Lock()
	dying := p.closing
	p.mu.Unlock()
	for _, gone := range dying {
		<-gone
	}
}
