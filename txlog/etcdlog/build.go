package etcdlog

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// Free checks that the log with this id, with size bytes of records, can be moved here. The error
// wraps [txlog.ErrExists] if the prefix is occupied; other errors are the same as for Open. If the
// log was moved away from here earlier, Free calls [Store.Done].
func (s Store) Free(ctx context.Context, id txn.LogID, size int64) error {
	c, k := s.newClient(), keyspace(s.Prefix)
	if err := c.checkServer(ctx); err != nil {
		return err
	}
	if err := s.checkWritable(ctx, c, size); err != nil {
		return err
	}
	d, hasMoved, err := s.readMoveMarker(ctx, c)
	switch {
	case err != nil:
		return err
	case hasMoved && d.To != "" && d.Log == id:
		return s.Done(ctx)
	case hasMoved:
		return fmt.Errorf("%w: %s has the key %s", txlog.ErrExists, c.serverName(), k.asideKey())
	}
	if begun, err := s.canResumeBuild(ctx, c, id); err != nil || begun {
		return err
	}
	return s.checkVacant(ctx, c)
}

// canResumeBuild reports whether the prefix holds an interrupted Build that may be overwritten: a
// Build of log id, or of a new log that has no data anywhere.
func (s Store) canResumeBuild(ctx context.Context, c *client, id txn.LogID) (bool, error) {
	k := keyspace(s.Prefix)
	b, err := c.getValue(ctx, k.ownerKey(), 0)
	if err != nil || b == nil {
		return false, err
	}
	idValue, err := c.getValue(ctx, k.idKey(), 0)
	var o owner
	return idValue == nil && json.Unmarshal(b, &o) == nil && (o.Making == id || o.New), err
}

// checkWritable returns an error unless this process can write and etcd has room for size bytes.
func (s Store) checkWritable(ctx context.Context, c *client, size int64) (err error) {
	var lease, used, quota int64
	for try := true; try; try = errors.Is(err, ErrNoLease) {
		if lease, err = c.grantLease(ctx); err != nil {
			return err
		}
		_, err = c.runTxn(ctx,
			Txn{Then: []Op{{Key: keyspace(s.Prefix).probeKey(), Value: []byte("1"), Lease: lease}}})
	}
	if err != nil {
		return err
	}
	// If the revocation fails, the key disappears when its lease expires.
	_ = c.callWithRetry(ctx, func(ctx context.Context) (uint64, error) {
		return c.cluster, c.kv.Revoke(ctx, lease)
	})
	err = c.callWithRetry(ctx, func(ctx context.Context) (_ uint64, err error) {
		used, quota, err = c.kv.Space(ctx)
		return c.cluster, err
	})
	if err == nil && IsCrowded(used+size, quota) {
		err = fmt.Errorf("%w for a log of %d bytes: %d bytes of %d are used", ErrFull, size, used,
			quota)
	}
	return err
}

// Build creates a log that starts with the records of first.Snapshot, at first.LSN and after
// first.Epoch. [Store.Free] must have succeeded, or the previous log must have been set aside. The
// log becomes visible only when it is complete. If Build is interrupted, call it again.
func (s Store) Build(ctx context.Context, id txn.LogID, first txlog.InitOptions) error {
	c, k := s.newClient(), keyspace(s.Prefix)
	if err := c.checkServer(ctx); err != nil {
		return err
	}
	claim := owner{Making: id}
	if first.LSN == 0 {
		claim = owner{New: true}
	}
	b, err := s.claimPrefix(ctx, c, claim)
	if err != nil {
		return err
	}
	// An earlier attempt may have left chunks.
	if err := b.commitIfOwner(ctx, Op{Key: k.chunksStart(), End: k.chunksEnd()}); err != nil {
		return err
	}
	if err := b.writeKeys(ctx, id, first.WriteKeys); err != nil {
		return err
	}
	m := snapshotRef{LSN: max(firstLSN, first.LSN), Name: "first", Epoch: first.Epoch}
	m.Chunks, err = k.writeChunks(m, id, first.Snapshot, func(op Op) error {
		return b.commitIfOwner(ctx, op)
	})
	if err != nil {
		return err
	}
	now := first.Now
	if now == nil {
		now = time.Now
	}
	idValue := encodeJSON(identity{Format: Version, Log: id, Created: now().UTC(), First: m.LSN,
		Cluster: c.cluster})
	// A former owner that is still running must see a later epoch than its own.
	res, err := c.runTxn(ctx, Txn{
		If: []Cond{{Key: k.ownerKey(), Value: b.ownerValue}},
		Then: []Op{
			{Key: k.idKey(), Value: idValue}, {Key: k.snapKey(), Value: encodeJSON(m)},
			{Key: k.ownerKey(), Value: encodeJSON(owner{Epoch: max(first.Epoch, b.epoch),
				Nonce: rand.Text()})},
			{Key: k.asideKey(), End: k.asideKey() + "\x00"},
		},
		Else: []string{k.idKey(), k.ownerKey()},
	})
	if err == nil && !res.OK && !bytes.Equal(res.Values[0], idValue) {
		err = s.lockedError(res.Values[1])
	}
	return err
}
