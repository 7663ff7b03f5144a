package etcdlog

import (
	"context"
	"fmt"
	"math"

	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// Tip describes the end of a log and its owner.
type Tip struct {
	// Fence has the end of the durable log and the epoch of its owner.
	txn.Fence
	// Address is the owner's address. Working reports whether the owner has renewed its lease in
	// the last few seconds. Both are hints.
	Address string
	Working bool
}

// Check verifies that the server is suitable for a log, and then calls [Store.Tip].
func (s Store) Check(ctx context.Context) (Tip, error) {
	if err := s.newClient().checkServer(ctx); err != nil {
		return Tip{}, err
	}
	return s.Tip(ctx)
}

// Tip finds the end of the log without replaying it. It returns the same errors as Open.
func (s Store) Tip(ctx context.Context) (Tip, error) {
	c, k := s.newClient(), keyspace(s.Prefix)
	h, err := s.readHead(ctx, c)
	if err != nil {
		return Tip{}, err
	}
	t := Tip{Fence: txn.Fence{Log: h.id.Log, Epoch: h.owner.Epoch, LSN: h.id.First},
		Address: h.owner.Address}
	alive, err := c.getValue(ctx, k.aliveKey(), 0)
	if err != nil {
		return Tip{}, err
	}
	t.Working = alive != nil
	t.LSN, err = c.findEnd(ctx, k, h.id.First)
	return t, err
}

// findEnd returns the LSN after the last frame, or first if there are no frames. To return the last
// key of a range, etcd would read all keys and values. So findEnd uses an exponential and then a
// binary search over the LSNs, which count bytes, until one page remains.
func (c *client) findEnd(ctx context.Context, k keyspace, first uint64) (uint64, error) {
	// No frame starts at or after miss.
	end, miss := first, uint64(math.MaxUint64)
	for at, step := uint64(0), uint64(pageBytes); ; step *= 2 {
		p, err := c.readPage(ctx, Range{From: k.frameKey(at), To: k.framesEnd(), Limit: 1})
		if err != nil {
			return 0, err
		}
		if len(p.Pairs) == 0 {
			miss = at
		} else if end, err = k.frameEnd(p.Pairs[0]); err != nil {
			return 0, err
		}
		switch {
		case miss <= end:
			return end, nil
		case miss-end <= pageBytes:
			return c.endWithin(ctx, k, end, miss)
		case miss == math.MaxUint64:
			at = end + step
		default:
			at = end + (miss-end)/2
		}
	}
}

// endWithin returns the end of the last frame that starts in [from, to), or from if none does.
func (c *client) endWithin(ctx context.Context, k keyspace, from, to uint64) (uint64, error) {
	p, err := c.readPage(ctx, Range{From: k.frameKey(from), To: k.frameKey(to), Limit: pageBytes})
	if err != nil || len(p.Pairs) == 0 {
		return from, err
	}
	return k.frameEnd(p.Pairs[len(p.Pairs)-1])
}

// frameEnd returns the first LSN after a frame.
func (k keyspace) frameEnd(frame Pair) (uint64, error) {
	lsn, err := k.parseLSN(frame.Key)
	if err != nil {
		return 0, corruptionError(frame.Key, 0, err)
	}
	return lsn + uint64(len(frame.Value)), nil
}

// explainRefusal returns the error for Open after Admit has rejected the end of the log. An owner
// may have updated a shared witness since that end was read, so the rejection is valid only if the
// log has not advanced.
func (s Store) explainRefusal(ctx context.Context, end txn.Fence, refusal error) error {
	switch tip, err := s.Tip(ctx); {
	case err != nil:
		return err
	case tip.Epoch > end.Epoch:
		return &txlog.LockedError{Dir: s.Prefix, Host: tip.Address}
	case tip.LSN > end.LSN:
		return fmt.Errorf("%w: its owner has appended to it", txlog.ErrMoved)
	}
	return refusal
}
