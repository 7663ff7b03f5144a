package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/txn"
)

// Lock is a named lock that [Client.Lock] has acquired.
//
//	held ── Unlock ──▶ released
//	 │                          the context ends in both cases
//	 └── lease over, or refused by the coordinator ──▶ lost
//
// The client counts the lease from before it sends the request, and the coordinator from after the
// request arrives. So the lease expires at the client first, unless the process is paused.
//
// With [LockAtLeast], every lease, including the first, covers the minimum hold time. The
// coordinator logs the longest lease that it has granted. After a coordinator restart, that lease
// runs again in full. So the guarantee needs neither this process nor an extra log record.
type Lock struct {
	token txn.LockToken
	ctx   context.Context

	// The remaining fields are set only for a lock with a lease.
	client  *Client
	locker  Locker
	request txn.LockRequest
	// parentCtx is the context of [Client.Lock].
	parentCtx context.Context
	cancel    context.CancelCauseFunc
	// minHoldEnd is when the [LockAtLeast] period ends. It is counted from the arrival of the
	// grant, so it is not too early.
	minHoldEnd time.Time
	// leaseEnd is when the lease expires by the local clock. keepAlive owns it while running.
	leaseEnd time.Time
	// expiryTimer ends the context at expiresAt.
	expiryTimer *time.Timer
	expiresAt   atomic.Pointer[time.Time]
	wg          sync.WaitGroup
	unlockOnce  sync.Once
}

// Token returns the fencing token. Each holder's token is higher than all earlier tokens, even
// after failures of the coordinator. Pass it to systems outside gavel: they must reject a token
// lower than the highest that they have seen.
func (l *Lock) Token() uint64 { return l.token.Token }

// Context returns the context for work under the lock. Transactions with this context check the
// lock's token. The context is cancelled by Unlock, when the context given to [Client.Lock] ends,
// or when the lock is lost; in the last case the cause wraps [ErrLockLost].
func (l *Lock) Context() context.Context { return l.ctx }

// LeaseEnd returns the time at which [Lock.Context] expires unless the lock is renewed. The next
// holder may start immediately afterwards, so work that is slow to stop must watch this time. It is
// zero for a transaction's lock.
func (l *Lock) LeaseEnd() time.Time {
	if l.locker == nil {
		return time.Time{}
	}
	return *l.expiresAt.Load()
}

// Unlock releases the lock. It waits up to five seconds for the coordinator, and otherwise lets the
// lease expire. It is safe to call twice, or after the lock was lost. It does nothing for a
// transaction's lock, which is released when the transaction ends. During the [LockAtLeast] period,
// Unlock returns as usual, and the next holder gets the lock up to a second after that period.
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

// shortenLease makes the lease expire at the end of the [LockAtLeast] period.
func (l *Lock) shortenLease() {
	callCtx, cancel := context.WithTimeout(context.WithoutCancel(l.parentCtx), gracePeriod)
	defer cancel()
	// After an error the lease ends later, by at most its TTL.
	_, _ = l.locker.RenewLock(callCtx, l.renewRequest(txn.MinLockTTL))
}

// renewRequest asks for a lease of ttl, or for the rest of the [LockAtLeast] period if longer.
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
	if r.TTL >= txn.MinLockTTL { // Leave a shorter TTL for the coordinator to reject.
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
		// The lease is measured from the request, so the wait for the lock has consumed most of it.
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

// leaseKey is the context key for the innermost lock with a lease.
type leaseKey struct{}

// checkLeases returns an error if a lock of ctx is lost. It reads the clock: a process that wakes
// from a pause may get other errors before its timers have run.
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

// updateExpiry stores the expiry time and returns the time left, less 1% for clock drift.
func (l *Lock) updateExpiry() time.Duration {
	left := time.Until(l.leaseEnd)
	l.expiresAt.Store(new(l.leaseEnd.Add(-left / 100)))
	return left - left/100
}

// renewWithRetry renews a lock whose lease may already have expired.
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

// renewOnce makes one attempt. Its timeout leaves room for retries within the lease, because the
// coordinator may fail without responding.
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

// keepAlive renews the lock until its context ends. The lock is lost only if the coordinator says
// so or the lease expires; other errors are retried.
func (l *Lock) keepAlive() {
	// Waiting for the lock may have used part of the first lease. Keep two thirds for retries.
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
