package etcdtest

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// keptRevisions is small, so any reader that depends on an old revision gets ErrCompacted.
const keptRevisions = 10

// Etcd is a cluster. Its methods may be called concurrently.
type Etcd struct {
	mu       sync.Mutex
	cluster  uint64
	revision int64
	quota    int64
	used     int64
	version  string
	// overflows: the next transaction that lacks space is applied anyway.
	overflows bool
	// floor is the last revision in which a transaction deleted or replaced a key. If hasFloor is
	// set, it is the oldest revision that can be read.
	floor    int64
	hasFloor bool
	// down: there is no majority, so no call is answered.
	down bool
	// data has the versions of each key, oldest first, and names has the keys in order.
	data  map[string][]version
	names []string
	// removed lists the deleted keys that are not compacted yet, in order of deletion.
	removed []removal
	leases  map[int64]*lease
	granted int64
	// late has the in-flight requests whose callers no longer wait, in order of arrival.
	late []arrival
	// waiters are closed when their key changes.
	waiters map[string]chan struct{}
	// rewritten has the frame keys that were overwritten.
	rewritten []string
	onPut     func(owner []byte, key string, value []byte)
}

// version is a value of a key; nil means that the key was deleted.
type version struct {
	revision int64
	value    []byte
	lease    int64
}

type removal struct {
	key      string
	revision int64
}

// New returns an empty cluster.
func New() *Etcd {
	return &Etcd{cluster: 7, revision: 1, version: "3.6.1", data: map[string][]version{},
		leases: map[int64]*lease{}, waiters: map[string]chan struct{}{}}
}

// Txn runs a transaction, as if its request arrived at this moment.
func (e *Etcd) Txn(t etcdlog.Txn) (etcdlog.Result, error) {
	e.lockAndCatchUp()
	defer e.mu.Unlock()
	return e.runTxn(t)
}

// lockAndCatchUp locks mu, delivers the requests that are due and expires leases.
func (e *Etcd) lockAndCatchUp() {
	e.mu.Lock()
	now := time.Now()
	for len(e.late) > 0 && !now.Before(e.late[0].at) {
		do := e.late[0].do
		e.late = e.late[1:]
		do()
	}
	e.expireLeases(now)
}

// runTxn checks the quota and applies t atomically. The caller holds mu.
func (e *Etcd) runTxn(t etcdlog.Txn) (etcdlog.Result, error) {
	size := int64(0)
	for _, op := range t.Then {
		size += int64(len(op.Value))
	}
	if e.quota > 0 && size > 0 && e.used+size > e.quota {
		if e.overflows {
			e.overflows = false
			_, _ = e.applyTxn(t)
			e.quota = min(e.quota, e.used)
		}
		return etcdlog.Result{}, etcdlog.ErrFull
	}
	return e.applyTxn(t)
}

// applyTxn is runTxn without the quota check. The caller holds mu.
func (e *Etcd) applyTxn(t etcdlog.Txn) (etcdlog.Result, error) {
	res := etcdlog.Result{OK: true, Cluster: e.cluster}
	for _, c := range t.If {
		res.OK = res.OK && e.isSatisfied(c)
	}
	if !res.OK {
		for _, k := range t.Else {
			res.Values = append(res.Values, e.get(k))
		}
		res.Revision = e.revision
		return res, nil
	}
	for _, op := range t.Then {
		if op.Lease != 0 && e.leases[op.Lease] == nil {
			return etcdlog.Result{}, etcdlog.ErrNoLease
		}
	}
	if slices.ContainsFunc(t.Then, e.isRemoval) {
		e.floor = e.revision + 1
	}
	e.applyOps(t.Then)
	res.Revision = e.revision
	return res, nil
}

// isRemoval reports whether op deletes or replaces a key. An op with a lease may replace a key
// whose lease has expired.
func (e *Etcd) isRemoval(op etcdlog.Op) bool {
	from, to := e.indexRange(op.Key, cmp.Or(op.End, op.Key+"\x00"))
	return op.Lease != 0 ||
		slices.ContainsFunc(e.names[from:to], func(key string) bool { return e.get(key) != nil })
}

func (e *Etcd) get(key string) []byte {
	if v := e.data[key]; len(v) > 0 {
		return v[len(v)-1].value
	}
	return nil
}

func (e *Etcd) isSatisfied(c etcdlog.Cond) bool {
	v := e.get(c.Key)
	if c.Value != nil {
		return v != nil && bytes.Equal(v, c.Value)
	}
	return (v != nil) == c.Exists
}

// applyOps applies ops at the next revision. The caller holds mu.
func (e *Etcd) applyOps(ops []etcdlog.Op) {
	e.revision++
	for _, op := range ops {
		if op.End == "" {
			e.put(op)
			continue
		}
		from, to := e.indexRange(op.Key, op.End)
		for _, key := range e.names[from:to] {
			if e.get(key) != nil {
				e.removed = append(e.removed, removal{key, e.revision})
				e.addVersion(key, version{revision: e.revision})
			}
		}
	}
	e.compact(e.revision - keptRevisions)
}

func (e *Etcd) put(op etcdlog.Op) {
	if prefix, _, frame := strings.Cut(op.Key, "/f/"); frame {
		if e.get(op.Key) != nil {
			e.rewritten = append(e.rewritten, op.Key)
		}
		if e.onPut != nil {
			e.onPut(e.get(prefix+"/owner"), op.Key, op.Value)
		}
	}
	e.addVersion(op.Key, version{revision: e.revision, value: append([]byte{}, op.Value...),
		lease: op.Lease})
}

func (e *Etcd) addVersion(key string, v version) {
	versions := e.data[key]
	if versions == nil {
		i, _ := slices.BinarySearch(e.names, key)
		e.names = slices.Insert(e.names, i, key)
	}
	e.used -= pairSize(key, e.get(key))
	e.used += pairSize(key, v.value)
	if n := len(versions); n > 0 && versions[n-1].lease != 0 {
		if l := e.leases[versions[n-1].lease]; l != nil {
			delete(l.keys, key)
		}
	}
	if l := e.leases[v.lease]; l != nil {
		l.keys[key] = true
	}
	e.data[key] = append(versions, v)
	if wait := e.waiters[key]; wait != nil {
		close(wait)
		delete(e.waiters, key)
	}
}

func pairSize(key string, value []byte) int64 {
	if value == nil {
		return 0
	}
	return int64(len(key) + len(value))
}

// indexRange returns the range of indexes in names for the keys in [from, to).
func (e *Etcd) indexRange(from, to string) (first, last int) {
	first, _ = slices.BinarySearch(e.names, from)
	last, _ = slices.BinarySearch(e.names, to)
	return first, max(first, last)
}

// compact drops the keys that were deleted at or before a revision.
func (e *Etcd) compact(before int64) {
	for len(e.removed) > 0 && e.removed[0].revision <= before {
		r := e.removed[0]
		e.removed = e.removed[1:]
		if v := e.data[r.key]; len(v) > 0 && v[len(v)-1].revision == r.revision {
			delete(e.data, r.key)
			i, _ := slices.BinarySearch(e.names, r.key)
			e.names = slices.Delete(e.names, i, i+1)
		}
	}
}

// readPage reads a range. The callers hold mu.
func (e *Etcd) readPage(r etcdlog.Range) (etcdlog.Page, error) {
	at := e.revision
	if r.Revision != 0 {
		at = r.Revision
	}
	oldest := e.revision - keptRevisions + 1
	if e.hasFloor {
		oldest = e.floor
	}
	if at < oldest || at > e.revision {
		return etcdlog.Page{}, etcdlog.ErrCompacted
	}
	p := etcdlog.Page{Cluster: e.cluster, Revision: e.revision}
	from, to := e.indexRange(r.From, r.To)
	for _, key := range e.names[from:to] {
		if len(p.Pairs) == r.Limit {
			break
		}
		if v := valueAt(e.data[key], at); v != nil {
			p.Pairs = append(p.Pairs, etcdlog.Pair{Key: key, Value: v})
		}
	}
	return p, nil
}

// valueAt returns the value that a key had at a revision.
func valueAt(versions []version, revision int64) []byte {
	for _, v := range slices.Backward(versions) {
		if v.revision <= revision {
			return v.value
		}
	}
	return nil
}

// Keys returns a backup of all keys, as etcdctl would. The values must not be changed.
func (e *Etcd) Keys() map[string][]byte {
	e.lockAndCatchUp()
	defer e.mu.Unlock()
	keys := map[string][]byte{}
	for _, key := range e.names {
		if v := e.get(key); v != nil {
			keys[key] = v
		}
	}
	return keys
}

// Restore simulates a restore from a backup. The revision increases, as with --bump-revision. If
// newToken is set, the cluster id changes. In-flight requests are lost.
func (e *Etcd) Restore(keys map[string][]byte, newToken bool) {
	e.lockAndCatchUp()
	defer e.mu.Unlock()
	e.late, e.removed, e.names, e.used = nil, nil, nil, 0
	for key, wait := range e.waiters {
		close(wait)
		delete(e.waiters, key)
	}
	e.data, e.leases = map[string][]version{}, map[int64]*lease{}
	e.revision += 1_000_000
	e.floor = e.revision
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		v := version{revision: e.revision, value: keys[key]}
		if strings.HasSuffix(key, "/alive") {
			// Restored leases restart with their full TTL.
			v.lease = e.grantLease(time.Now(), restoredLease)
		}
		e.addVersion(key, v)
	}
	if newToken {
		e.cluster++
	}
}

// KeepNoOldValues makes the cluster keep revisions as package pglog does: all of them, until a
// transaction deletes or replaces a key.
func (e *Etcd) KeepNoOldValues() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.hasFloor = true
}

// SetVersion sets the version that the members report.
func (e *Etcd) SetVersion(version string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.version = version
}

// Stop simulates the loss of the quorum, or its return if stopped is false. No data is lost.
func (e *Etcd) Stop(stopped bool) {
	e.lockAndCatchUp()
	defer e.mu.Unlock()
	e.down = stopped
}

// Fill sets the quota to the used space, or removes the quota if full is false.
func (e *Etcd) Fill(full bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.quota, e.overflows = 0, false
	if full {
		e.quota = max(e.used, 1)
	}
}

// Overflow fills the cluster like Fill. The first transaction that lacks space takes effect and
// still returns ErrFull, as can happen in a real etcd.
func (e *Etcd) Overflow() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.quota, e.overflows = max(e.used, 1), true
}

// Rewritten returns the keys of frames that were written a second time.
func (e *Etcd) Rewritten() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.rewritten)
}

// OnPut registers f to be called for each frame that is put, with the current value of the log's
// owner key. f must not call the cluster.
func (e *Etcd) OnPut(f func(owner []byte, key string, value []byte)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.onPut = f
}
