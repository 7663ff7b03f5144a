package client

import (
	"context"
	"fmt"
	"time"
)

// poolTimeout limits a transaction's waits for pool connections, starting with its second resource.
// Otherwise transactions that each hold a connection of one pool and wait for another pool could
// deadlock indefinitely. The wait for the first connection is limited only by the context, because
// the transaction holds no connection yet.
type poolTimeout struct {
	// ctx is cancelled when the timeout expires.
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
}

func newPoolTimeout() (p poolTimeout) {
	p.ctx, p.cancel = context.WithCancelCause(context.Background())
	return p
}

func (p *poolTimeout) start(d time.Duration) {
	if p.timer == nil {
		p.timer = time.AfterFunc(d, func() { p.cancel(&poolTimeoutError{d}) })
	}
}

func (p *poolTimeout) stop() {
	if p.timer != nil {
		p.timer.Stop()
	}
	p.cancel(ErrFinished)
}

// poolTimeoutError is the cause of an expired poolTimeout. It wraps context.DeadlineExceeded.
type poolTimeoutError struct{ limit time.Duration }

func (e *poolTimeoutError) Error() string {
	return fmt.Sprintf("no connection within %v, while the transaction was using another database",
		e.limit)
}

func (e *poolTimeoutError) Unwrap() error { return context.DeadlineExceeded }

// Connecting returns the context with which an [Opener] must wait for a pool connection. The
// context ends with ctx, or when the transaction has waited too long while it may hold connections
// of other pools. Call the returned function when the wait is over. If several branches open in
// parallel, Connecting blocks until the preceding branch has its connection.
func Connecting(ctx context.Context) (context.Context, context.CancelFunc) {
	t := txFrom(ctx)
	if t == nil {
		return context.WithCancel(ctx)
	}
	limited, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(t.poolTimeout.ctx, func() {
		cancel(context.Cause(t.poolTimeout.ctx))
	})
	turn, _ := ctx.Value(connectTurnKey{}).(connectTurn)
	if turn.previous != nil {
		select {
		case <-turn.previous:
		case <-limited.Done():
		}
	}
	return limited, func() {
		if turn.end != nil {
			turn.end()
		}
		stop()
		cancel(nil)
	}
}

// connectTurn makes branches that open in parallel acquire their connections in a fixed order.
// Otherwise transactions could deadlock, with each side exhausting a different pool.
type connectTurn struct {
	// previous is closed when the preceding turn ends; it is nil for the first. end is idempotent.
	previous <-chan struct{}
	end      func()
}

type connectTurnKey struct{}
