package etcdlog

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"

	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// A log vacates its prefix in three steps. Its keys stay readable below a separate name:
//
//	END    if owner is what was read   delete id, put aside, put owner: next epoch, my nonce
//	MOVE   if owner is mine            put keys below the name, delete them here
//	DONE   if aside is what was read   put aside: the log is known to have arrived elsewhere
//
// After END, the prefix holds no log and the old owner is deposed. Each MOVE is atomic, so after an
// interruption the next process takes the owner key and continues. [Store.Build] creates the next
// log at the prefix and deletes the aside key.

// moveMarker is the value of the aside key.
type moveMarker struct {
	Log txn.LogID `json:"log"`
	// Name is the path, below the prefix, to which the keys are moved.
	Name string `json:"name"`
	// To is the log's new location, or empty if a new log replaces it here. Done reports whether
	// the log is known to have arrived.
	To   string `json:"to,omitempty"`
	Done bool   `json:"done,omitempty"`
	// ID and Owner are the former values of the id and owner keys.
	ID    identity `json:"id"`
	Owner owner    `json:"owner"`
}

// awayError returns the error that Open gives for a log that was set aside.
func (s Store) awayError(d moveMarker) error {
	return &txlog.AwayError{Dir: s.Prefix, To: d.To, Done: d.Done}
}

// SetAside makes room for another log. It moves all keys of the current log below another name, and
// returns a Store that reads them. The prefix then holds no log. The argument "to" is the log's new
// location, or empty if a new log replaces it. If SetAside is interrupted, call it again.
//
// SetAside returns a [*txlog.LockedError] while the owner is running. The error wraps
// [txlog.ErrNotALog] if there is no log or it has already moved; if it moved to the requested
// location, the returned Store is still valid. A log that was restored from a backup can be
// replaced, but moving it fails with a [*txlog.CopyError].
func (s Store) SetAside(ctx context.Context, to string) (Store, error) {
	c := s.newClient()
	if err := c.checkServer(ctx); err != nil {
		return s, err
	}
	d, exists, err := s.readMoveMarker(ctx, c)
	switch {
	case err != nil:
		return s, err
	case !exists:
		if d, err = s.retireLog(ctx, c, to); err != nil {
			return s, err
		}
	case d.To != to:
		return s, s.awayError(d)
	case d.Done:
		err = s.awayError(d)
		s.Prefix += "/" + d.Name
		return s, err
	}
	b, err := s.claimPrefix(ctx, c, owner{Making: d.Log})
	if err != nil {
		return s, err
	}
	old := keyspace(s.Prefix + "/" + d.Name)
	k := keyspace(s.Prefix)
	for _, r := range []Range{{From: k.snapKey(), To: k.snapKey() + "\x00"},
		{From: k.chunksStart(), To: k.chunksEnd()}, {From: k.frameKey(0), To: k.framesEnd()}} {
		if err := b.moveRange(ctx, r, old); err != nil {
			return s, err
		}
	}
	err = b.commitIfOwner(ctx, Op{Key: old.idKey(), Value: encodeJSON(d.ID)},
		Op{Key: old.ownerKey(), Value: encodeJSON(d.Owner)},
		Op{Key: old.voidKey(), Value: []byte(`"set aside"`)},
		Op{Key: k.voidKey(), End: k.voidKey() + "\x00"})
	s.Prefix = string(old)
	return s, err
}

func (s Store) readMoveMarker(
	ctx context.Context, c *client,
) (d moveMarker, exists bool, err error) {
	k := keyspace(s.Prefix)
	b, err := c.getValue(ctx, k.asideKey(), 0)
	if err != nil || b == nil {
		return d, false, err
	}
	if err := json.Unmarshal(b, &d); err != nil {
		return d, true, corruptionError(k.asideKey(), 0, err)
	}
	return d, true, nil
}

// retireLog runs the END transaction, after which the prefix holds no log.
func (s Store) retireLog(ctx context.Context, c *client, to string) (moveMarker, error) {
	k := keyspace(s.Prefix)
	h, err := s.readHead(ctx, c)
	if err != nil {
		return moveMarker{}, err
	}
	alive, err := c.getValue(ctx, k.aliveKey(), 0)
	if err != nil {
		return moveMarker{}, err
	}
	if bytes.Equal(alive, h.ownerValue) {
		return moveMarker{}, &txlog.LockedError{Dir: s.Prefix, Host: h.owner.Address}
	}
	conds := []Cond{{Key: k.ownerKey(), Value: h.ownerValue}, {Key: k.asideKey()}}
	if to != "" {
		if h.id.Cluster != c.cluster {
			return moveMarker{}, s.copyError(h)
		}
		conds = append(conds, Cond{Key: k.voidKey()})
	}
	d := moveMarker{Log: h.id.Log, To: to, ID: h.id, Owner: h.owner}
	if d.Name, err = s.unusedName(ctx, c, d); err != nil {
		return d, err
	}
	marker := encodeJSON(d)
	next := encodeJSON(owner{Epoch: h.owner.Epoch + 1, Nonce: rand.Text(), Address: s.Address})
	res, err := c.runTxn(ctx, Txn{If: conds,
		Then: []Op{{Key: k.asideKey(), Value: marker}, {Key: k.ownerKey(), Value: next},
			{Key: k.idKey(), End: k.idKey() + "\x00"}},
		Else: []string{k.asideKey(), k.voidKey(), k.ownerKey()}})
	switch {
	case err != nil:
		return d, err
	case res.OK || bytes.Equal(res.Values[0], marker):
		return d, nil
	case to != "" && res.Values[1] != nil:
		return d, &txlog.CopyError{Dir: s.Prefix}
	}
	return d, s.lockedError(res.Values[2])
}

// unusedName returns a name below which there are no keys.
func (s Store) unusedName(ctx context.Context, c *client, d moveMarker) (string, error) {
	why := "adopted"
	if d.To != "" {
		why = "moved"
	}
	for n := 1; ; n++ {
		name := fmt.Sprintf("%s-%015x", why, uint64(d.Log))
		if n > 1 {
			name += fmt.Sprintf("-%d", n)
		}
		from := s.Prefix + "/" + name + "/"
		p, err := c.readPage(ctx, Range{From: from, To: from[:len(from)-1] + "0", Limit: 1})
		if err != nil || len(p.Pairs) == 0 {
			return name, err
		}
	}
}

// lockedError reports that another process won the race. by is the value of the owner key.
func (s Store) lockedError(by []byte) error {
	var o owner
	_ = json.Unmarshal(by, &o)
	return &txlog.LockedError{Dir: s.Prefix, Host: o.Address}
}

// Done records that the log that was set aside has arrived at its new location. From then on, the
// keys left here are no longer used as the source of a move.
func (s Store) Done(ctx context.Context) error {
	c, k := s.newClient(), keyspace(s.Prefix)
	d, exists, err := s.readMoveMarker(ctx, c)
	if err != nil || !exists || d.Done {
		return err
	}
	prev := encodeJSON(d)
	d.Done = true
	res, err := c.runTxn(ctx, Txn{If: []Cond{{Key: k.asideKey(), Value: prev}},
		Then: []Op{{Key: k.asideKey(), Value: encodeJSON(d)}}, Else: []string{k.asideKey()}})
	if err == nil && !res.OK && !bytes.Equal(res.Values[0], encodeJSON(d)) {
		err = fmt.Errorf("%w: while its move was being finished", txlog.ErrMoved)
	}
	return err
}

// builder writes to a prefix that holds no log. A new builder fences all earlier builders.
type builder struct {
	c *client
	s Store
	// ownerValue is the exact value of the owner key, and epoch is the epoch in that value.
	ownerValue []byte
	epoch      txn.Epoch
}

// claimPrefix makes this process the only writer of the prefix, which must hold no log.
func (s Store) claimPrefix(ctx context.Context, c *client, claim owner) (*builder, error) {
	k := keyspace(s.Prefix)
	p, err := c.readPage(ctx, Range{From: k.ownerKey(), To: k.ownerKey() + "\x00", Limit: 1})
	if err != nil {
		return nil, err
	}
	c.cluster = p.Cluster
	var prev []byte
	var o owner
	if len(p.Pairs) > 0 {
		prev = p.Pairs[0].Value
		if err := json.Unmarshal(prev, &o); err != nil {
			return nil, corruptionError(k.ownerKey(), 0, err)
		}
	}
	b := &builder{c: c, s: s, epoch: o.Epoch + 1}
	claim.Epoch, claim.Nonce, claim.Address = b.epoch, rand.Text(), s.Address
	b.ownerValue = encodeJSON(claim)
	res, err := c.runTxn(ctx, Txn{If: []Cond{{Key: k.ownerKey(), Value: prev}, {Key: k.idKey()}},
		Then: []Op{{Key: k.ownerKey(), Value: b.ownerValue}}, Else: []string{k.ownerKey()}})
	if err == nil && !res.OK && !bytes.Equal(res.Values[0], b.ownerValue) {
		err = s.lockedError(res.Values[0])
	}
	return b, err
}

// commitIfOwner applies ops unless another process has claimed the prefix. ops must be idempotent.
func (b *builder) commitIfOwner(ctx context.Context, ops ...Op) error {
	k := keyspace(b.s.Prefix)
	res, err := b.c.runTxn(ctx, Txn{If: []Cond{{Key: k.ownerKey(), Value: b.ownerValue}}, Then: ops,
		Else: []string{k.ownerKey()}})
	if err == nil && !res.OK {
		err = b.s.lockedError(res.Values[0])
	}
	return err
}

// maxOps limits the operations in one transaction. etcd's default limit is 128.
const maxOps = 100

// moveRange moves the keys of a range below another prefix.
func (b *builder) moveRange(ctx context.Context, r Range, to keyspace) error {
	var ops []Op
	size := 0
	from := ""
	flush := func(last string) error {
		if len(ops) == 0 {
			return nil
		}
		err := b.commitIfOwner(ctx, append(ops, Op{Key: from, End: last + "\x00"})...)
		ops, size = ops[:0], 0
		return err
	}
	last := ""
	err := b.c.forEachPair(ctx, r, func(p Pair) error {
		if len(ops) == maxOps || size+len(p.Value) > maxValue {
			if err := flush(last); err != nil {
				return err
			}
		}
		if len(ops) == 0 {
			from = p.Key
		}
		last = p.Key
		ops = append(ops, Op{Key: string(to) + p.Key[len(b.s.Prefix):], Value: p.Value})
		size += len(p.Value)
		return nil
	})
	if err != nil {
		return err
	}
	return flush(last)
}
