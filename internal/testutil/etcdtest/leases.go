package etcdtest

import (
	"maps"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// restoredLease is the TTL of restored leases.
const restoredLease = 2 * time.Second

type lease struct {
	ttl  time.Duration
	end  time.Time
	keys map[string]bool
}

// grantLease creates a lease. The caller holds mu.
func (e *Etcd) grantLease(now time.Time, ttl time.Duration) int64 {
	e.granted++
	e.leases[e.granted] = &lease{ttl: ttl, end: now.Add(ttl), keys: map[string]bool{}}
	return e.granted
}

// renewLease and revokeLease return etcdlog.ErrNoLease for an expired lease. The caller holds mu.
func (e *Etcd) renewLease(now time.Time, id int64) error {
	l := e.leases[id]
	if l == nil {
		return etcdlog.ErrNoLease
	}
	l.end = now.Add(l.ttl)
	return nil
}

func (e *Etcd) revokeLease(id int64) error {
	l := e.leases[id]
	if l == nil {
		return etcdlog.ErrNoLease
	}
	delete(e.leases, id)
	for _, key := range slices.Sorted(maps.Keys(l.keys)) {
		e.applyOps([]etcdlog.Op{{Key: key, End: key + "\x00"}})
	}
	return nil
}

// expireLeases revokes the leases that were not renewed in time.
func (e *Etcd) expireLeases(now time.Time) {
	for _, id := range slices.Sorted(maps.Keys(e.leases)) {
		if !now.Before(e.leases[id].end) {
			_ = e.revokeLease(id)
		}
	}
}

// EndLeases revokes all leases while their owners are running, as an operator or a fault may do.
func (e *Etcd) EndLeases() {
	e.lockAndCatchUp()
	defer e.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(e.leases)) {
		_ = e.revokeLease(id)
	}
}

// watch is the state of a wait for a key to change.
type watch struct {
	// changed: the key has changed already, or may have.
	changed bool
	// wake is closed when the key changes. end is the current expiry time of the key's lease.
	wake chan struct{}
	end  time.Time
}

// watchKey begins to wait for a change after a revision. The callers hold mu.
func (e *Etcd) watchKey(key string, after int64) (w watch) {
	versions := e.data[key]
	if len(versions) == 0 || versions[len(versions)-1].revision > after {
		return watch{changed: true}
	}
	if l := e.leases[versions[len(versions)-1].lease]; l != nil {
		w.end = l.end
	}
	if e.waiters[key] == nil {
		e.waiters[key] = make(chan struct{})
	}
	w.wake = e.waiters[key]
	return w
}
