package client

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/pause"
	"github.com/gavel-tx/gavel/txn"
)

// Lock is a named lock that [Client.Lock] has acquired.
//
//	held ── Unlock ──▶ released
//	 │                          the context ends in both cases
//	 └── lease over, or refused by the coordinator ──▶ lost
//
// This side counts the lease from before the request that started it was sent, and the coordinator
// from after it arrived. So here the lock is lost first, unless the process is paused.
type Lock struct {
	token txn.LockToken
	ctx   context.Context

	// The rest is for a lock with a lease.
	client  *Client
	locker  Locker
	request txn.LockRequest
	// outer is the context of [Client.Lock].
	outer context.Context
	end   context.CancelCauseFunc
	// until is when the lease ends, as counted here. It belongs to the goroutine of keep.
	until  time.Time
	expiry *time.Timer
	join   sync.WaitGroup
	once   sync.Once
}

// Token is the fencing token. Each holder has a higher one than those before, also after failures
// of the coordinator. Pass it to systems that gavel does not reach: they must refuse a lower token
// than the highest that they have seen.
func (l *Lock) Token() uint64 { return l.token.Token }

// Context is for work under the lock. It ends when the lock is lost, with [ErrLockLost] as its
// cause, when it is released, and with the context that was given to [Client.Lock]. Transactions
// with this context check the token of the lock.
func (l *Lock) Context() context.Context { return l.ctx }

// Unlock gives the lock to the next holder, and waits up to five seconds for the coordinator; after
// that the lease ends it. It may be called again, and after the lock was lost. The lock of a
// transaction is released at the end of that, and not by Unlock.
func (l *Lock) Unlock() {
	if l.locker == nil {
		return
	}
	l.once.Do(func() {
		l.end(errUnlocked)
		l.join.Wait()
		l.expiry.Stop()
		if left := time.Until(l.until); left > 0 {
			l.client.release(l.outer, l.locker, l.request, left)
		}
	})
}

// lease acquires a lock for a session, and begins to renew it.
func (c *Client) lease(
	ctx context.Context, locker Locker, r txn.LockRequest,
) (*Lock, error) {
	got, sent, err := c.acquire(ctx, locker, r)
	if err != nil {
		return nil, err
	}
	r.Token, r.Wait = got.Token, 0
	l := &Lock{token: txn.LockToken{Name: r.Name, Token: got.Token}, client: c, locker: locker,
		request: r, outer: ctx, until: sent.Add(got.Left)}
	inner, end := context.WithCancelCause(WithLockLog(WithLockToken(ctx, l.token), got.Log))
	l.ctx, l.end = inner, end
	if time.Until(l.until) < r.TTL/2 {
		// The wait for the lock has used the lease up, as it is counted here.
		if err := l.renewNow(); err != nil {
			c.release(ctx, locker, r, grace)
			end(err)
			return nil, err
		}
	}
	l.expiry = time.AfterFunc(l.left(), func() { l.lose(errExpired) })
	l.join.Go(l.keep)
	return l, nil
}

var errExpired = fmt.Errorf("%w: it could not be renewed before its lease ended", ErrLockLost)

func (l *Lock) lose(why error) { l.end(why) }

// left is how long the lock is certainly held. Clocks may run at rates that differ a little.
func (l *Lock) left() time.Duration {
	left := time.Until(l.until)
	return left - left/100
}

// renewNow renews a lock that may have no lease left.
func (l *Lock) renewNow() error {
	call, cancel := context.WithTimeout(l.outer, l.client.defaults.asking())
	defer cancel()
	for try := 0; ; try++ {
		err := l.renew(call)
		if err == nil {
			return nil
		}
		if refused(err) || !l.client.pause(call, try) {
			return fmt.Errorf("client: acquire lock %.80q: %w", l.token.Name, err)
		}
	}
}

// renew is one attempt. It is short enough for several of them before the lease ends: the answer to
// one may be lost with its coordinator.
func (l *Lock) renew(ctx context.Context) error {
	call, cancel := context.WithTimeout(ctx, l.request.TTL/6)
	defer cancel()
	sent := time.Now()
	got, err := l.locker.RenewLock(call, l.request)
	if err == nil {
		l.until = sent.Add(got.Left)
	}
	return err
}

// keep renews the lock until its context ends. An error without an answer says nothing about the
// lock, so only the coordinator's word or the end of the lease makes it lost.
func (l *Lock) keep() {
	for try := 0; ; {
		going := try > 0 && l.client.pause(l.ctx, try) ||
			try == 0 && pause.For(l.ctx, l.request.TTL/3)
		if !going {
			return
		}
		err := l.renew(l.ctx)
		switch {
		case err == nil:
			try = 0
			l.expiry.Reset(l.left())
		case txn.ReasonOf(err) == txn.ReasonLockLost:
			l.lose(fmt.Errorf("%w: %w", ErrLockLost, err))
			return
		default:
			try++
		}
	}
}
