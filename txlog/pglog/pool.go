package pglog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// pool has a fixed number of sessions (rule P6 in doc.go). A caller can stop waiting, but its call
// keeps the session until the server answers, the watchdog aborts the call, or the client is
// closed.
type pool struct {
	c         *Client
	isDurable bool
	slots     []*slot
	// free has the slots without a call, and is as large as slots.
	free chan *slot
	// lastUsed is when the last call ended, or nil.
	lastUsed atomic.Pointer[time.Time]
}

type slot struct {
	// session belongs to the holder of the slot. It is nil until it is needed.
	session *session
	pending atomic.Pointer[pendingCall]
}

// pendingCall is a call that the server has not answered.
type pendingCall struct {
	session *session
	since   time.Time
}

func newPool(c *Client, size int, isDurable bool) *pool {
	p := &pool{c: c, isDurable: isDurable, free: make(chan *slot, size)}
	for range size {
		s := &slot{}
		p.slots = append(p.slots, s)
		p.free <- s
	}
	return p
}

// withSession runs f with a session from p. f makes one round trip (rule P2). It must not write to
// the caller's variables, because the caller may have returned. After an error it is unknown
// whether f took effect.
func withSession[T any](
	ctx context.Context, p *pool, f func(context.Context, *session) (T, error),
) (T, error) {
	type answer struct {
		value T
		err   error
	}
	var none T
	var s *slot
	select {
	case s = <-p.free:
	case <-ctx.Done():
		return none, context.Cause(ctx)
	case <-p.c.ctx.Done():
		return none, ErrClosed
	}
	done := make(chan answer, 1)
	// close joins this goroutine by taking its slot.
	go func() {
		var a answer
		a.err = p.run(s, func(s *session) (err error) {
			a.value, err = f(context.Background(), s)
			return err
		})
		p.lastUsed.Store(new(time.Now()))
		done <- a
		p.free <- s
	}()
	select {
	case a := <-done:
		if a.err != nil {
			return none, a.err
		}
		return a.value, nil
	case <-ctx.Done():
		if call := s.pending.Load(); call != nil && time.Since(call.since) >= slowCall {
			return none, fmt.Errorf("%w: %w", errSlowCall, context.Cause(ctx))
		}
		return none, context.Cause(ctx)
	}
}

// run connects if need be, and makes one call.
func (p *pool) run(s *slot, f func(*session) error) (err error) {
	c := p.c
	if s.session != nil && c.connector.checkTimeline(s.session.server) != nil {
		s.discardSession()
	}
	isReused := s.session != nil
	if !isReused {
		s.session, err = c.connector.connect(c.ctx, p.isDurable)
		if err != nil {
			return c.reportError(err)
		}
	}
	s.session.hasWarned = false
	s.pending.Store(&pendingCall{s.session, time.Now()})
	stopAbort := context.AfterFunc(c.ctx, s.session.abort)
	err = f(s.session)
	stopAbort()
	s.pending.Store(nil)
	if err == nil && p.isDurable && s.session.hasWarned {
		err = errWarned
	}
	if err != nil {
		// A new session checks the server again, and prepares its statements again.
		s.discardSession()
		if isReused && isLoginRevoked(err) {
			// The call has had no effect, and the new session uses the current credentials.
			return p.run(s, f)
		}
		return c.reportError(err)
	}
	if p.isDurable {
		c.outage.recordSuccess()
	}
	return nil
}

// isLoginRevoked reports whether err can mean that a rotation has dropped the session's login.
// PostgreSQL leaves the sessions of a dropped role open.
func isLoginRevoked(err error) bool {
	const codeUndefinedObject = "42704"
	return sqlState(err) == codeInsufficientPrivilege || sqlState(err) == codeUndefinedObject
}

func (p *pool) isIdle() bool {
	last := p.lastUsed.Load()
	return last != nil && time.Since(*last) >= idleTimeout
}

// closeFreeSessions closes the sessions that have no call.
func (p *pool) closeFreeSessions() {
	for range p.slots {
		select {
		case s := <-p.free:
			s.discardSession()
			p.free <- s
		default:
		}
	}
}

func (c *Client) reportError(err error) error {
	if c.ctx.Err() != nil {
		return ErrClosed
	}
	err = c.classifyError(err)
	c.outage.recordFailure(err)
	return err
}

func (s *slot) discardSession() {
	if s.session != nil {
		s.session.closeConn()
		s.session = nil
	}
}

// close waits for running calls and closes the sessions. The client's context must be cancelled.
func (p *pool) close() {
	for range p.slots {
		(<-p.free).discardSession()
	}
}

// outageLog logs one line when a previously available server fails twice in a row, and one line
// when it recovers. An error that needs an operator gets a separate line. Callers report errors
// that occur before the first success, and errors that they do not retry.
type outageLog struct {
	logger *slog.Logger
	state  atomic.Int32
}

const (
	neverAnswered = iota
	answering
	failedOnce
	failing
	refusing
)

func (o *outageLog) recordFailure(cause error) {
	next := int32(failing)
	if errors.Is(cause, etcdlog.ErrUnfit) {
		next = refusing
	}
	if o.state.CompareAndSwap(answering, failedOnce) {
		return
	}
	if o.state.CompareAndSwap(failedOnce, next) ||
		next == refusing && o.state.CompareAndSwap(failing, refusing) {
		o.logger.Warn("the log's database is not available; trying again", "err", cause)
	}
}

func (o *outageLog) recordSuccess() {
	if o.state.Swap(answering) >= failing {
		o.logger.Info("the log's database is available again")
	}
}
