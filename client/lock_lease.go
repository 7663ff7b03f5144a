package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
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
//
// For [LockAtLeast], no lease ends before that time is over, the first one included. The
// coordinator records the longest lease and starts it again after a restart, so the promise needs
// neither this process nor another record.
type Lock struct {
	token txn.LockToken
	ctx   context.Context

	// The rest is for a lock with a lease.
	client  *Client
	locker  Locker
	request txn.LockRequest
	// parentCtx is the context of [Client.Lock].
	parentCtx context.Context
	cancel    context.CancelCauseFunc
	// minHoldEnd is when the time of [LockAtLeast] is over. It is counted from the arrival of the
	// grant, so it is not too early.
	minHoldEnd time.Time
	// leaseEnd is when the lease ends, as counted here. It belongs to the goroutine of keepAlive.
	leaseEnd time.Time
	// expiryTimer ends the context at expiresAt.
	expiryTimer *time.Timer
	expiresAt   atomic.Pointer[time.Time]
	wg          sync.WaitGroup
	unlockOnce  sync.Once
}

// Token is the fencing token. Each holder has a higher one than those before, also after failures
// of the coordinator. Pass it to systems that gavel does not reach: they must refuse a lower token
// than the highest that they have seen.
func (l *Lock) Token() uint64 { return l.token.Token }

// Context is for work under the lock. It ends when the lock is lost, with [ErrLockLost] as its
// cause, when it is released, and with the context that was given to [Client.Lock]. Transactions
// with this context check the token of the lock.
func (l *Lock) Context() context.Context { return l.ctx }

// LeaseEnd is when [Lock.Context] ends unless the lock is renewed before. Another holder may begin
// right after it, so work that needs time to stop must watch it. It is zero for the lock of a
// transaction.
func (l *Lock) LeaseEnd() time.Time {
	if l.locker == nil {
		return time.Time{}
	}
	return *l.expiresAt.Load()
}

// Unlock gives the lock to the next holder, and waits up to five seconds for the coordinator; after
// that the lease ends it. It may be called again, and after the lock was lost. The lock of a
// transaction is released at the end of that, and not by Unlock. Within the time of [LockAtLeast],
// Unlock returns as usual, and the next holder gets the lock up to a second after that time.
func (l *Lock) Unlock() {
	if l.locker == nil {
		return
	}
	l.unlockOnce.Do(func() {
		l.cancel(errUnlocked)
		l.wg.Wait()
		l.expiryTimer.Stop()
		switch left := time.Until(l.leaseEnd); {
		case left <= 0:
		case time.Now().Before(l.minHoldEnd):
			l.shortenLease()
		default:
			l.client.releaseLock(l.parentCtx, l.locker, l.request, left)
		}
	})
}

// shortenLease lets the lease end with the time of [LockAtLeast].
func (l *Lock) shortenLease() {
	callCtx, cancel := context.WithTimeout(context.WithoutCancel(l.parentCtx), gracePeriod)
	defer cancel()
	// After an error the lease ends later, by at most its TTL.
	_, _ = l.locker.RenewLock(callCtx, l.renewRequest(txn.MinLockTTL))
}

// renewRequest is the request for a lease of ttl, or for the rest of the time of [LockAtLeast].
func (l *Lock) renewRequest(ttl time.Duration) txn.LockRequest {
	r := l.request
	r.TTL = max(ttl, time.Until(l.minHoldEnd))
	return r
}

// acquireLease acquires a lock for a session, and begins to renew it.
func (c *Client) acquireLease(
	ctx context.Context, locker Locker, r txn.LockRequest,
) (*Lock, error) {
	if r.AtLeast < 0 || r.AtLeast > txn.MaxLockTTL {
		return nil, txn.Refusef(txn.ReasonInvalid, "at_least",
			"LockAtLeast must be between 0s and %v (got %v)", txn.MaxLockTTL, r.AtLeast)
	}
	first := r
	if r.TTL >= txn.MinLockTTL { // A shorter one is for the coordinator to refuse.
		first.TTL = max(r.TTL, r.AtLeast)
	}
	grant, sent, err := c.acquireLock(ctx, locker, first)
	if err != nil {
		return nil, err
	}
	r.Token, r.Wait = grant.Token, 0
	l := &Lock{token: txn.LockToken{Name: r.Name, Token: grant.Token}, client: c, locker: locker,
		request: r, parentCtx: ctx, minHoldEnd: time.Now().Add(r.AtLeast),
		leaseEnd: sent.Add(grant.Left)}
	inner, cancel := context.WithCancelCause(WithLockLog(WithLockToken(ctx, l.token), grant.Log))
	l.ctx, l.cancel = context.WithValue(inner, leaseKey{}, l), cancel
	if time.Until(l.leaseEnd) < r.TTL/2 {
		// The wait for the lock has used the lease up, as it is counted here.
		if err := l.renewWithRetry(); err != nil {
			c.releaseLock(ctx, locker, r, gracePeriod)
			cancel(err)
			return nil, err
		}
	}
	l.expiryTimer = time.AfterFunc(l.updateExpiry(), func() { l.markLost(errLeaseExpired) })
	l.wg.Go(l.keepAlive)
	return l, nil
}

var errLeaseExpired = fmt.Errorf("%w: it could not be renewed before its lease ended", ErrLockLost)

func (l *Lock) markLost(cause error) { l.cancel(cause) }

// leaseKey is where a context holds its innermost lock with a lease.
type leaseKey struct{}

// checkLeases returns why a lock of ctx is lost, or nil. It reads the clock: a process that wakes
// from a pause may meet other errors before its timers have run.
func checkLeases(ctx context.Context) error {
	l, ok := ctx.Value(leaseKey{}).(*Lock)
	if !ok {
		return nil
	}
	if !time.Now().Before(l.LeaseEnd()) {
		l.markLost(errLeaseExpired)
	}
	if cause := context.Cause(l.ctx); errors.Is(cause, ErrLockLost) {
		return cause
	}
	return checkLeases(l.parentCtx)
}

// updateExpiry notes and returns how long the lock is certainly held. Clocks may run at rates that
// differ a little.
func (l *Lock) updateExpiry() time.Duration {
	left := time.Until(l.leaseEnd)
	l.expiresAt.Store(new(l.leaseEnd.Add(-left / 100)))
	return left - left/100
}

// renewWithRetry renews a lock that may have no lease left.
func (l *Lock) renewWithRetry() error {
	callCtx, cancel := context.WithTimeout(l.parentCtx, l.client.defaults.outcomeTimeout())
	defer cancel()
	for try := 0; ; try++ {
		err := l.renewOnce(callCtx)
		if err == nil {
			return nil
		}
		if isFinalRefusal(err) || !l.client.backOff(callCtx, try) {
			return fmt.Errorf("client: acquire lock %.80q: %w", l.token.Name, err)
		}
	}
}

// renewOnce is one attempt. It is short enough for several of them before the lease ends: the
// answer to one may be lost with its coordinator.
func (l *Lock) renewOnce(ctx context.Context) error {
	callCtx, cancel := context.WithTimeout(ctx, l.request.TTL/6)
	defer cancel()
	sent := time.Now()
	grant, err := l.locker.RenewLock(callCtx, l.renewRequest(l.request.TTL))
	if err == nil {
		l.leaseEnd = sent.Add(grant.Left)
	}
	return err
}

// keepAlive renews the lock until its context ends. An error without an answer says nothing about
// the lock, so only the coordinator's word or the end of the lease makes it lost.
func (l *Lock) keepAlive() {
	// The wait for the lock may have used a part of the first lease, and retries need their time.
	third := l.request.TTL / 3
	for try, next := 0, min(third, time.Until(l.leaseEnd)-2*third); ; next = third {
		waited := try > 0 && l.client.backOff(l.ctx, try) ||
			try == 0 && pause.For(l.ctx, next)
		if !waited {
			return
		}
		err := l.renewOnce(l.ctx)
		switch {
		case err == nil:
			try = 0
			l.expiryTimer.Reset(l.updateExpiry())
		case txn.ReasonOf(err) == txn.ReasonLockLost:
			l.markLost(fmt.Errorf("%w: %w", ErrLockLost, err))
			return
		default:
			try++
		}
	}
}
