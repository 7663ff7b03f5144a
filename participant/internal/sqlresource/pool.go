package sqlresource

import (
	"context"
	"fmt"
	"sync"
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

// pool is a bounded set of sessions. A general-purpose pool would hide which server a connection
// leads to and on whose behalf it acts.
type pool[S Session] struct {
	name    string
	connect func(ctx context.Context) (S, error)
	slots   chan struct{}

	mu   sync.Mutex
	idle []S
	// generations maps each open session to the pool generation in which it connected.
	generations map[S]int
	generation  int
	closing     []<-chan struct{}
	closed      bool
}

func newPool[S Session](
	name string, size int, connect func(context.Context) (S, error),
) *pool[S] {
	return &pool[S]{name: name, connect: connect, slots: make(chan struct{}, size),
		generations: map[S]int{}}
}

// acquire waits for a free slot, and takes an idle session or connects a new one.
func (p *pool[S]) acquire(ctx context.Context) (s S, err error) {
	select {
	case p.slots <- struct{}{}:
	case <-ctx.Done():
		return s, fmt.Errorf("%s: wait for a connection: %w", p.name, context.Cause(ctx))
	}
	s, generation, err := p.takeIdle()
	var none S
	if s == none && err == nil {
		if s, err = p.connect(ctx); err == nil {
			p.mu.Lock()
			p.generations[s] = generation
			p.mu.Unlock()
		}
	}
	if err != nil {
		<-p.slots
		return none, err
	}
	return s, nil
}

// takeIdle takes the most recently used idle session, if there is one.
func (p *pool[S]) takeIdle() (s S, generation int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return s, 0, ErrClosed
	}
	if n := len(p.idle); n > 0 {
		s, p.idle = p.idle[n-1], p.idle[:n-1]
	}
	return s, p.generation, nil
}

// release returns a session to the pool. If its connection was lost, all idle sessions are closed
// too, because a restart or failover has probably broken them.
func (p *pool[S]) release(s S) {
	defer func() { <-p.slots }()
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case s.Lost(nil):
		p.discardLocked(s)
		p.dropIdleLocked()
	case p.generations[s] != p.generation || p.closed || !s.Idle():
		p.discardLocked(s)
	default:
		p.idle = append(p.idle, s)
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
	for _, s := range p.idle {
		p.discardLocked(s)
	}
	p.idle = nil
}

// discardLocked closes a session. It tracks a close that continues in the background, so pool.close
// can wait for it.
func (p *pool[S]) discardLocked(s S) {
	delete(p.generations, s)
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

// discardSession closes the control session of a resolver lock.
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
	p.mu.Unlock()
	for range cap(p.slots) {
		p.slots <- struct{}{}
	}
	p.mu.Lock()
	dying := p.closing
	p.mu.Unlock()
	for _, gone := range dying {
		<-gone
	}
	for range cap(p.slots) {
		<-p.slots
	}
}
