package etcdlog

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"time"

	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// Store is the location of one log in etcd.
type Store struct {
	KV KV
	// Prefix of all keys. It has no default.
	Prefix string
	// Address identifies this process to other processes, which show it to operators. Optional.
	Address string
	// Kind is the same for all processes that can serve each other's clients. Defaults to "", the
	// kind of a coordinator server.
	Kind string
	// MaxPending limits the bytes queued in memory; beyond it, Append returns txlog.ErrBacklog. At
	// least two frames are allowed. Defaults to txlog.DefaultMaxPending.
	MaxPending int
	// Patience is the timeout, including retries, for each request that the Store sends to etcd. An
	// open log waits indefinitely. Defaults to no limit other than the context.
	Patience time.Duration

	// expectedOwner, if set, is the only owner from which Open may take the log.
	expectedOwner []byte
}

func (s Store) newClient() *client {
	server, _ := s.KV.(Server)
	return &client{kv: s.KV, server: server, timeout: s.Patience}
}

// firstLSN is the LSN at which a new log starts.
const firstLSN = 1

// Create creates an empty log. The error wraps txlog.ErrExists if there are keys below the prefix,
// or if the prefix lies within another log, because the keys could collide.
func (s Store) Create(ctx context.Context, id txn.LogID, now time.Time) error {
	c, k := s.newClient(), keyspace(s.Prefix)
	if err := c.checkServer(ctx); err != nil {
		return err
	}
	if err := s.checkVacant(ctx, c); err != nil {
		return err
	}
	idValue := encodeJSON(identity{Format: Version, Log: id, Created: now.UTC(), First: firstLSN,
		Cluster: c.cluster})
	res, err := c.runTxn(ctx, Txn{
		If: []Cond{{Key: k.idKey()}, {Key: k.ownerKey()}},
		Then: []Op{{Key: k.idKey(), Value: idValue},
			{Key: k.ownerKey(), Value: encodeJSON(owner{})}},
		Else: []string{k.idKey()},
	})
	if err != nil {
		return err
	}
	if !res.OK && !bytes.Equal(res.Values[0], idValue) {
		return fmt.Errorf("%w: %s has keys below %s", txlog.ErrExists, c.serverName(), s.Prefix)
	}
	return nil
}

// checkVacant returns an error if a new log at the prefix would overlap existing keys or logs.
func (s Store) checkVacant(ctx context.Context, c *client) error {
	p, err := c.readPage(ctx, Range{From: s.Prefix + "/", To: s.Prefix + "0", Limit: 2})
	if err != nil {
		return err
	}
	for _, pair := range p.Pairs {
		if pair.Key != keyspace(s.Prefix).probeKey() {
			return fmt.Errorf("%w: %s has the key %s", txlog.ErrExists, c.serverName(), pair.Key)
		}
	}
	c.cluster = p.Cluster
	for above := path.Dir(s.Prefix); len(above) > 1; above = path.Dir(above) {
		// The user may have no permissions outside the prefix.
		if b, err := c.getValue(ctx, keyspace(above).ownerKey(), 0); err != nil &&
			!errors.Is(err, ErrDenied) {
			return err
		} else if b != nil {
			return fmt.Errorf("%w: %s lies within the log at %s", txlog.ErrExists, s.Prefix, above)
		}
	}
	return nil
}

// head is the metadata of a log, from the id and owner keys.
type head struct {
	id    identity
	owner owner
	// ownerValue is the exact value of the owner key.
	ownerValue []byte
	// revision is the revision at which the id key was read.
	revision int64
	// mismatch is [Page.Mismatch].
	mismatch error
}

// copyError returns the error for a log that was created in another cluster.
func (s Store) copyError(h head) error {
	if h.mismatch != nil {
		return h.mismatch
	}
	return &txlog.CopyError{Dir: s.Prefix}
}

// readHead reads the log's metadata and pins c to the cluster that responded.
func (s Store) readHead(ctx context.Context, c *client) (h head, err error) {
	k := keyspace(s.Prefix)
	p, err := c.readPage(ctx, Range{From: k.idKey(), To: k.idKey() + "\x00", Limit: 1})
	if err != nil {
		return h, err
	}
	if h.ownerValue, err = c.getValue(ctx, k.ownerKey(), 0); err != nil {
		return h, err
	}
	if len(p.Pairs) == 0 || h.ownerValue == nil {
		if d, hasMoved, err := s.readMoveMarker(ctx, c); err != nil {
			return h, err
		} else if hasMoved {
			return h, s.awayError(d)
		}
		return h, fmt.Errorf("%w: %s has none below %s", txlog.ErrNotALog, c.serverName(), s.Prefix)
	}
	if err := json.Unmarshal(p.Pairs[0].Value, &h.id); err != nil {
		return h, corruptionError(k.idKey(), 0, err)
	}
	if err := json.Unmarshal(h.ownerValue, &h.owner); err != nil {
		return h, corruptionError(k.ownerKey(), 0, err)
	}
	if h.id.Format > Version {
		return h, &txlog.VersionError{Found: h.id.Format}
	}
	c.cluster, h.revision, h.mismatch = p.Cluster, p.Revision, p.Mismatch
	return h, nil
}

// Read delivers what Open would replay, without ownership, and changes nothing. It returns the
// errors of Open, and txlog.ErrMoved if etcd has compacted what it was reading.
func (s Store) Read(ctx context.Context, fn func(txlog.Entry) error) (txlog.Info, error) {
	c := s.newClient()
	h, err := s.readHead(ctx, c)
	if err != nil {
		return txlog.Info{}, err
	}
	r, void, err := s.newReplay(ctx, c, h)
	if err != nil {
		return txlog.Info{}, err
	}
	r.onEntry = fn
	err = r.run(ctx)
	return r.buildInfo(h, void), err
}

// newReplay returns a replay at the current revision, and reports whether the log is void, which
// means that it can be read but not opened.
func (s Store) newReplay(ctx context.Context, c *client, h head) (r *replay, void bool, err error) {
	k := keyspace(s.Prefix)
	p, err := c.readPage(ctx, Range{From: k.voidKey(), To: k.voidKey() + "\x00", Limit: 1})
	return &replay{c: c, keys: k, id: h.id, revision: p.Revision}, len(p.Pairs) > 0, err
}

// buildInfo describes the log that was read. A void log, or one from another cluster, is a copy.
func (r *replay) buildInfo(h head, void bool) txlog.Info {
	info := txlog.Info{
		ID: h.id.Log, Created: h.id.Created, Epoch: max(h.owner.Epoch, r.epoch),
		Copy: void || h.id.Cluster != r.c.cluster,
		Tail: r.end, Durable: r.end, Snapshot: r.snap.LSN, Frames: r.framesRead, Records: r.records,
		Bytes: r.bytes,
	}
	if r.snapValue != nil {
		info.Snapshots = 1
	}
	return info
}

// Open takes ownership of the log, replays it and starts the next epoch. It deposes the current
// owner, so call [Store.Await] first to leave a running owner alone. Open returns
//
//   - an error wrapping txlog.ErrNotALog if there is no log; Open never creates one,
//   - a [*txlog.LockedError] if another process took the log first,
//   - an error wrapping txlog.ErrMoved if a running owner has replaced the data being read,
//   - a [*txlog.CopyError] if etcd was restored from a backup,
//   - a [*txlog.VersionError] if a newer program wrote the log,
//   - a [*txlog.CorruptionError] if data is missing or damaged,
//   - an error wrapping txlog.ErrNoSpace if etcd has reached its quota,
//   - an error wrapping [ErrDenied], [ErrNoStatus], [ErrDamaged] or [ErrTooOld],
//   - an error wrapping [ErrUnreachable] if etcd does not answer before ctx ends,
//
// and otherwise an error of Replay or of Admit. Admit is called before anything is changed.
func (s Store) Open(ctx context.Context, e txlog.Events) (*Log, error) {
	c := s.newClient()
	if s.expectedOwner == nil { // Otherwise Await has checked the server.
		if err := c.checkServer(ctx); err != nil {
			return nil, err
		}
	}
	h, err := s.readHead(ctx, c)
	if err != nil {
		return nil, err
	}
	if h.id.Cluster != c.cluster {
		return nil, s.copyError(h)
	}
	if s.expectedOwner != nil && !bytes.Equal(s.expectedOwner, h.ownerValue) {
		return nil, &txlog.LockedError{Dir: s.Prefix, Host: h.owner.Address}
	}
	// Read most of the log before the takeover, so an unreadable log keeps its owner.
	r := &replay{c: c, keys: keyspace(s.Prefix), id: h.id, revision: h.revision, onEntry: e.Replay}
	if err := r.run(ctx); err != nil {
		return nil, err
	}
	if err := r.catchUp(ctx); err != nil {
		return nil, err
	}
	if e.Admit != nil {
		fence := txn.Fence{Log: h.id.Log, Epoch: h.owner.Epoch, LSN: r.end}
		if err := e.Admit(fence); err != nil {
			return nil, s.explainRefusal(ctx, fence, err)
		}
	}
	t, err := s.takeOwnership(ctx, c, h, r.snapValue)
	if err != nil {
		return nil, err
	}
	// The old owner is now fenced. Replay the frames that it appended in the meantime.
	r.revision = t.revision
	if err := r.readFramesFrom(ctx, r.keys.frameKey(r.end)); err != nil {
		return nil, err
	}
	return newLog(s, c, r, h.owner.Epoch+1, t, e), nil
}

// ownership is the result of takeOwnership.
type ownership struct {
	// ownerValue is the exact value of the owner key, and lease is the lease of the alive key.
	ownerValue []byte
	lease      int64
	revision   int64
}

// takeOwnership runs the TAKE transaction (see doc.go). If two processes have read the same owner,
// only one succeeds. The snap key must still have the value snap, or be absent if snap is nil.
func (s Store) takeOwnership(
	ctx context.Context, c *client, h head, snap []byte,
) (t ownership, err error) {
	k := keyspace(s.Prefix)
	t.ownerValue = encodeJSON(owner{Epoch: h.owner.Epoch + 1, Nonce: rand.Text(),
		Address: s.Address, Kind: s.Kind})
	var res Result
	for try := true; try; try = errors.Is(err, ErrNoLease) {
		// Grant the lease first, so a third process never sees the new owner without an alive key.
		if t.lease, err = c.grantLease(ctx); err != nil {
			break
		}
		res, err = c.runTxn(ctx, Txn{
			If: []Cond{{Key: k.ownerKey(), Value: h.ownerValue}, {Key: k.voidKey()},
				{Key: k.snapKey(), Value: snap}},
			Then: []Op{{Key: k.ownerKey(), Value: t.ownerValue},
				{Key: k.aliveKey(), Value: t.ownerValue, Lease: t.lease}},
			Else: []string{k.ownerKey(), k.voidKey()},
		})
	}
	switch {
	case errors.Is(err, ErrFull):
		return t, fmt.Errorf("%w: %w", txlog.ErrNoSpace, err)
	case err != nil:
		return t, err
	case res.OK || bytes.Equal(res.Values[0], t.ownerValue):
		t.revision = res.Revision
		return t, nil
	case res.Values[1] != nil:
		return t, &txlog.CopyError{Dir: s.Prefix}
	}
	var other owner
	_ = json.Unmarshal(res.Values[0], &other)
	if bytes.Equal(res.Values[0], h.ownerValue) {
		return t, fmt.Errorf("%w: its owner has made a snapshot", txlog.ErrMoved)
	}
	return t, &txlog.LockedError{Dir: s.Prefix, Host: other.Address}
}
