package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// Locker is implemented by Deciders that support named locks. Its methods are safe to retry. After
// an error other than a *txn.Refusal, the effect of the call is unknown.
type Locker interface {
	// AcquireLock returns when the grant is durable. The same holder gets the same grant again.
	AcquireLock(ctx context.Context, r txn.LockRequest) (txn.Lock, error)
	// RenewLock restarts the lease. If the lock is lost, it fails with txn.ReasonLockLost.
	RenewLock(ctx context.Context, r txn.LockRequest) (txn.Lock, error)
	// ReleaseLock gives the lock to the next holder. Releasing a lost lock is not an error.
	ReleaseLock(ctx context.Context, r txn.LockRequest) error
}

// ErrLockHeld is wrapped by the error of [Client.Lock] if another holder still has the lock when
// [LockWait] expires.
var ErrLockHeld = errors.New("client: another holder has the lock")

// ErrLockLost is wrapped by the errors of work under a lock that has, or may have, a newer holder.
// The transaction is rolled back. Acquire the lock again before you retry.
var ErrLockLost = errors.New("client: the lock is lost")

// errUnlocked is the cause with which Unlock cancels the lock's context.
var errUnlocked = errors.New("client: the lock was released by Unlock")

// LockOption configures [Client.Lock].
type LockOption func(*txn.LockRequest)

// LockWait is how long to wait for the lock, up to txn.MaxLockWait. Waiters get the lock in arrival
// order. Defaults to 0: [ErrLockHeld] if another holder has it.
func LockWait(d time.Duration) LockOption { return func(r *txn.LockRequest) { r.Wait = d } }

// LockTTL sets the lease, which is how long another holder has to wait if this process dies: from
// txn.MinLockTTL to txn.MaxLockTTL. The lock is renewed three times in that time. The lease must
// outlast a failover of the coordinator. Defaults to txn.DefaultLockTTL. A transaction's lock has
// no lease.
func LockTTL(d time.Duration) LockOption { return func(r *txn.LockRequest) { r.TTL = d } }

// LockAtLeast keeps the lock from other holders for d after its grant, even after [Lock.Unlock] or
// if this process dies. A short job then runs once, although machines start it at slightly
// different times. The duration is at most txn.MaxLockTTL, and cannot be revoked. A restart or
// failover of the coordinator may restart the period. A transaction's lock rejects this option.
// Defaults to 0.
func LockAtLeast(d time.Duration) LockOption { return func(r *txn.LockRequest) { r.AtLeast = d } }

// LockLabel sets the holder's label in `gavel lock ls`, such as a host name and a process id.
func LockLabel(label string) LockOption { return func(r *txn.LockRequest) { r.Label = label } }

// Lock acquires a named lock. At most one holder has it, but a holder that was paused may not know
// yet that it has lost the lock. So do the work with [Lock.Context]: the databases check the lock's
// token in every transaction with that context, and reject the transactions of an older holder.
//
//	lock, err := c.Lock(ctx, "nightly-report", client.LockWait(time.Minute))
//	if err != nil {
//		return err
//	}
//	defer lock.Unlock()
//	return c.InTx(lock.Context(), report)
//
// The lock is renewed until Unlock, which must be called, or until ctx ends.
//
// Within InTx the lock belongs to the transaction. It has no lease and needs no Unlock: the next
// holder gets it when all branches have ended, and sees their changes. Take it before the first
// statement, which might otherwise miss changes that the previous holder has not yet committed.
func (c *Client) Lock(ctx context.Context, name string, opts ...LockOption) (*Lock, error) {
	r := txn.LockRequest{Name: name}
	for _, o := range opts {
		o(&r)
	}
	r.TTL = ttlOrDefault(r.TTL)
	locker, ok := c.decider.(Locker)
	if !ok {
		return nil, errors.New("client: this coordinator has no locks; update it")
	}
	if hasLock(LockTokens(ctx), name) {
		return nil, fmt.Errorf("client: lock %.80q is already held by this context", name)
	}
	if t := txFrom(ctx); t != nil && t.isReadTx {
		return nil, ErrReadNested
	} else if t != nil {
		return t.acquireLock(ctx, locker, r)
	}
	r.Session = rand.Text()
	return c.acquireLease(ctx, locker, r)
}

func ttlOrDefault(ttl time.Duration) time.Duration {
	if ttl == 0 {
		return txn.DefaultLockTTL
	}
	return ttl
}

func hasLock(locks []txn.LockToken, name string) bool {
	return slices.ContainsFunc(locks, func(l txn.LockToken) bool { return l.Name == name })
}

// acquireLock retries until the coordinator grants or refuses the lock, or until r.Wait plus
// [AskFor] has passed. It also returns the send time of the granted request. If a response is lost,
// the retry returns the same grant.
func (c *Client) acquireLock(
	ctx context.Context, locker Locker, r txn.LockRequest,
) (txn.Lock, time.Time, error) {
	waitEnd := time.Now().Add(r.Wait)
	callCtx, cancel := context.WithTimeoutCause(ctx, max(r.Wait, 0)+c.defaults.outcomeTimeout(),
		&outcomeTimeoutError{c.defaults.outcomeTimeout()})
	defer cancel()
	for try := 0; ; try++ {
		sent := time.Now()
		grant, err := locker.AcquireLock(callCtx, r)
		switch {
		case err == nil:
			return grant, sent, nil
		case txn.ReasonOf(err) == txn.ReasonLockHeld:
			return grant, sent, fmt.Errorf("%w: %w", ErrLockHeld, err)
		case isFinalRefusal(err):
			return grant, sent, fmt.Errorf("client: acquire lock %.80q: %w", r.Name, err)
		}
		if !c.backOff(callCtx, try) {
			c.releaseLock(ctx, locker, r, gracePeriod) // It may have been granted.
			return grant, sent, fmt.Errorf("client: acquire lock %.80q: %w: %w", r.Name,
				context.Cause(callCtx), err)
		}
		r.Wait = max(time.Until(waitEnd), 0)
	}
}

// releaseLock releases a lock, even if ctx has ended. If that fails within limit, the lock is held
// until its lease expires.
func (c *Client) releaseLock(
	ctx context.Context, locker Locker, r txn.LockRequest, limit time.Duration,
) {
	callCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(limit, gracePeriod))
	defer cancel()
	for try := 0; ; try++ {
		err := locker.ReleaseLock(callCtx, r)
		if err == nil || isFinalRefusal(err) || !c.backOff(callCtx, try) {
			return
		}
	}
}

// acquireLock acquires a lock that is held until the transaction ends.
func (t *transaction) acquireLock(
	ctx context.Context, locker Locker, r txn.LockRequest,
) (*Lock, error) {
	token, err := t.acquireLockToken(ctx, locker, r)
	if err != nil {
		if !errors.Is(err, ErrLockHeld) {
			t.fail(err)
		}
		return nil, err
	}
	return &Lock{token: token, ctx: ctx}, nil
}

func (t *transaction) acquireLockToken(
	ctx context.Context, locker Locker, r txn.LockRequest,
) (none txn.LockToken, err error) {
	if r.AtLeast != 0 {
		return none, txn.Refusef(txn.ReasonInvalid, "at_least", "lock %.80q ends with its "+
			"transaction; for LockAtLeast, take it before InTx", r.Name)
	}
	if t.settings.global.hasSnapshots() {
		return none, fmt.Errorf("client: lock %.80q would be younger than the snapshots of "+
			"GlobalIsolation; take it before InTx, and use Lock.Context", r.Name)
	}
	if err := t.requireCoordinator(); err != nil {
		return none, err
	}
	t.mu.Lock()
	used := len(t.mu.entries) > 0
	t.mu.Unlock()
	if used {
		return none, fmt.Errorf("client: lock %.80q must be taken before the first statement of "+
			"the transaction: what that has read may have changed since", r.Name)
	}
	begun, err := t.registrar.wait(ctx)
	if err != nil {
		return none, err
	}
	r.ID, r.TTL = begun.ID, 0
	grant, _, err := t.client.acquireLock(ctx, locker, r)
	if err != nil {
		return none, err
	}
	token := txn.LockToken{Name: r.Name, Token: grant.Token}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.lockTokens = append(t.mu.lockTokens, token)
	return token, nil
}
