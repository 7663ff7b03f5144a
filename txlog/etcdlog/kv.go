package etcdlog

import (
	"context"
	"errors"
	"time"
)

// KV is the part of an etcd client that a log needs. Its methods may be called concurrently, and
// each may wrap [ErrDenied] or [ErrDamaged]. After an error that is not listed for a method, it is
// unknown whether the call took effect.
type KV interface {
	Leases
	// Txn runs one transaction. It wraps [ErrNoLease] if a lease in it has expired, and [ErrFull]
	// if etcd lacks space. After ErrFull the transaction may have taken effect: etcd applies the
	// transaction that exceeds its quota, and then returns the error (quotaApplierV3.Txn in etcd
	// 3.7).
	Txn(ctx context.Context, t Txn) (Result, error)
	// Range reads keys in order, with linearizable consistency. It wraps [ErrCompacted] if
	// r.Revision is no longer available.
	Range(ctx context.Context, r Range) (Page, error)
	// Space returns the used bytes and the quota. A quota of 0 is unknown, and a negative quota is
	// unlimited. Space may wrap [ErrFull] instead, while etcd rejects all writes.
	Space(ctx context.Context) (used, quota int64, err error)
	// Version returns the version of a member, such as 3.6.1. It may wrap [ErrNoStatus].
	Version(ctx context.Context) (string, error)
	// Changed waits until key has changed after a revision. It may return without a change.
	Changed(ctx context.Context, key string, after int64) error
}

// Server is implemented by a KV that is not etcd. A Server aborts a call itself when the connection
// is lost, so the log waits for each call instead of retrying after a second. A read may cost as
// much as a write.
type Server interface {
	// Name returns the name of the storage system, for error messages.
	Name() string
	// Check wraps [ErrUnfit] if a log must not rely on the server. It replaces the check of
	// [KV.Version].
	Check(ctx context.Context) error
}

// Leases delete keys when the process that put them dies. A log uses leases only as hints.
type Leases interface {
	// Grant creates a lease that expires ttl after its last renewal. It wraps [ErrFull] if etcd is
	// full.
	Grant(ctx context.Context, ttl time.Duration) (lease int64, err error)
	// Renew wraps [ErrNoLease] if the lease has expired.
	Renew(ctx context.Context, lease int64) error
	// Revoke cancels a lease and deletes its keys. It wraps [ErrNoLease] if the lease has expired.
	Revoke(ctx context.Context, lease int64) error
}

// Errors of a KV.
var (
	// ErrDenied means that etcd does not accept the user or the password, or that the user has no
	// permission for a key.
	ErrDenied = errors.New("etcdlog: etcd denies access; check the user, the password, and the " +
		"rights to the log's prefix")
	// ErrNoStatus means that etcd reports its version and disk usage only to root.
	ErrNoStatus = errors.New("etcdlog: this release of etcd tells its status only to users with " +
		"the role root")
	// ErrDamaged means that etcd has raised the alarm CORRUPT.
	ErrDamaged = errors.New("etcdlog: etcd has raised an alarm: its members hold different data; " +
		"repair etcd first")
	// ErrUnfit means that a [Server] cannot keep a log until an operator has changed something.
	ErrUnfit = errors.New("etcdlog: the server cannot keep a log")

	ErrFull      = errors.New("etcdlog: etcd has no space left")
	ErrCompacted = errors.New("etcdlog: etcd has compacted this revision")
	ErrNoLease   = errors.New("etcdlog: the lease has ended")
)

// Txn applies Then if every condition in If holds. Otherwise it reads the keys in Else.
type Txn struct {
	If   []Cond
	Then []Op
	Else []string
}

// Cond is a condition on a key. If Value is not nil, the key must have exactly that value.
// Otherwise the key must exist if Exists is set, and must not exist if Exists is unset.
type Cond struct {
	Key    string
	Value  []byte
	Exists bool
}

// Op puts Value at Key, or, with an End, deletes the keys from Key up to but not including End.
type Op struct {
	Key, End string
	Value    []byte
	// Lease, if not zero, is the lease whose expiry deletes the key.
	Lease int64
}

// Result is the response to a Txn.
type Result struct {
	// OK reports whether all conditions held.
	OK bool
	// Values has the value of each key in Else, or nil for a missing key.
	Values [][]byte
	// Cluster is the id of the cluster that responded, and Revision is its current revision.
	Cluster  uint64
	Revision int64
}

// Range names the keys from From up to but not including To.
type Range struct {
	From, To string
	// Limit is the maximum number of keys in the response.
	Limit int
	// Revision is the revision to read; 0 means the newest.
	Revision int64
}

// Page is the response to a Range.
type Page struct {
	Pairs    []Pair
	Cluster  uint64
	Revision int64
	// Mismatch, if not nil, explains why Cluster differs from the log's cluster. It is returned
	// instead of [ErrOtherCluster] or a [*txlog.CopyError], and matches both.
	Mismatch error
}

// Pair is a key with its value.
type Pair struct {
	Key   string
	Value []byte
}
