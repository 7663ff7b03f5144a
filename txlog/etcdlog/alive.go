package etcdlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// leaseTTL is how long the alive key outlives its last renewal. It is etcd's default minimum.
const leaseTTL = 2 * time.Second

// ErrOtherKind means that the owner of the log has another [Store.Kind]. Its clients would lose
// their coordinator if this process took the log over.
var ErrOtherKind = errors.New("txlog: a gavel coordinator and the replicas of an application " +
	"cannot share a log")

// Await waits as a standby until the owner closes the log or its lease expires, which takes a few
// seconds. The returned Store opens the log only if no other process has taken it since. Otherwise
// Open returns a [*txlog.LockedError], and the caller should call Await again.
//
// If watch is not nil, it is called with the address of each owner that Await waits for. watch
// returns true if it detects sooner that the owner has died, for example from a broken connection.
// A false positive deposes a healthy owner, but is safe. watch must return when its context is
// done. If the server is a copy, watch is not called for the original's owner; see [Store.Owner].
//
// Await returns the same errors as Open, and [ErrOtherKind]. It waits for an owner without an
// address, such as a CLI command, regardless of kind.
func (s Store) Await(
	ctx context.Context, watch func(ctx context.Context, address string) bool,
) (Store, error) {
	c, key := s.newClient(), keyspace(s.Prefix).aliveKey()
	if err := c.checkServer(ctx); err != nil {
		return s, err
	}
	watcher := ownerWatcher{store: s}
	defer watcher.stop()
	var seen time.Time
	for {
		h, err := s.readHead(ctx, c)
		if err != nil {
			return s, err
		}
		if h.id.Cluster != c.cluster {
			return s, s.copyError(h)
		}
		// The owner key is read before the alive key. If the owner changes between the two reads,
		// either this read finds its alive key, or Open detects the changed owner key.
		p, err := c.readPage(ctx, Range{From: key, To: key + "\x00", Limit: 1})
		if err != nil {
			return s, err
		}
		isWorking := len(p.Pairs) > 0 && bytes.Equal(p.Pairs[0].Value, h.ownerValue)
		if isWorking && h.owner.Address != "" && h.owner.Kind != s.Kind {
			return s, fmt.Errorf("%w; its owner is at %s", ErrOtherKind, h.owner.Address)
		}
		watcher.watchOwner(ctx, h, watch)
		switch {
		case len(p.Pairs) > 0:
			seen = time.Now()
			s.awaitChange(watcher.ctx, key, p.Revision)
		case c.server != nil && !seen.IsZero() && time.Since(seen) > leaseTTL*3/4:
			// The server may have been down. etcd restarts all leases after an outage, but other
			// stores, such as PostgreSQL, do not, so give the owner time to get a new lease.
			seen = time.Time{}
			select {
			case <-watcher.ctx.Done():
			case <-time.After(leaseTTL):
			}
		default:
			s.expectedOwner = h.ownerValue
			return s, nil
		}
		if watcher.ownerDied.Load() {
			s.expectedOwner = watcher.owner
			return s, nil
		}
	}
}

// awaitChange waits for at most attemptTimeout, because an etcd watch can stop silently.
func (s Store) awaitChange(ctx context.Context, key string, after int64) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	if err := s.KV.Changed(ctx, key, after); err != nil {
		<-ctx.Done()
	}
}

// ownerWatcher runs the watch callback of Await for the current owner.
type ownerWatcher struct {
	store Store
	owner []byte
	// ctx is cancelled when the watch of this owner stops or ownerDied is set.
	ctx       context.Context
	cancel    context.CancelFunc
	ownerDied *atomic.Bool
	wg        sync.WaitGroup
}

// watchOwner starts watching the owner in h, unless it is already being watched.
func (v *ownerWatcher) watchOwner(
	ctx context.Context, h head, watch func(ctx context.Context, address string) bool,
) {
	if bytes.Equal(v.owner, h.ownerValue) {
		return
	}
	v.stop()
	ctx, cancel := context.WithCancel(ctx)
	ended := &atomic.Bool{}
	v.owner, v.ctx, v.cancel, v.ownerDied = h.ownerValue, ctx, cancel, ended
	if watch == nil || h.owner.Epoch == 0 {
		return
	}
	v.wg.Go(func() {
		if !v.store.awaitRenewal(ctx, h.ownerValue) {
			return
		}
		if watch(ctx, h.owner.Address) && ctx.Err() == nil {
			ended.Store(true)
			cancel()
		}
	})
}

func (v *ownerWatcher) stop() {
	if v.cancel != nil {
		v.cancel()
	}
	v.wg.Wait()
}

// keepAlive renews the lease, which shows standbys that this process is running. The lease is only
// a hint: after it expires, this process still owns the log until another process takes it.
func (l *Log) keepAlive() {
	for l.failure() == nil {
		select {
		case <-l.closing:
			return
		case <-time.After(leaseTTL / 4):
		}
		err := l.c.renewLease(l.openCtx, l.lease)
		if errors.Is(err, ErrNoLease) {
			err = l.restoreAliveKey()
		}
		if err != nil && !isDefinitive(err) && l.openCtx.Err() == nil {
			l.fail(err)
		}
	}
}

// restoreAliveKey puts the alive key again, with a new lease.
func (l *Log) restoreAliveKey() error {
	lease, err := l.c.grantLease(l.openCtx)
	if err != nil {
		return err
	}
	l.lease = lease
	return l.commitIfOwner(nil, Op{Key: l.keys.aliveKey(), Value: l.ownerValue, Lease: lease})
}

// revokeLease deletes the alive key, so a standby can take the log immediately. If etcd does not
// respond, the lease expires instead.
func (l *Log) revokeLease() {
	ctx, cancel := context.WithTimeout(context.Background(), attemptTimeout)
	defer cancel()
	_ = l.c.callWithRetry(ctx, func(ctx context.Context) (uint64, error) {
		return l.c.cluster, l.c.kv.Revoke(ctx, l.lease)
	})
}

func (c *client) grantLease(ctx context.Context) (lease int64, err error) {
	err = c.callWithRetry(ctx, func(ctx context.Context) (uint64, error) {
		lease, err = c.kv.Grant(ctx, leaseTTL)
		return c.cluster, err
	})
	return lease, err
}

func (c *client) renewLease(ctx context.Context, lease int64) error {
	return c.callWithRetry(ctx, func(ctx context.Context) (uint64, error) {
		return c.cluster, c.kv.Renew(ctx, lease)
	})
}
