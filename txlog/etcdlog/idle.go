package etcdlog

import (
	"bytes"
	"context"

	"github.com/gavel-tx/gavel/txlog"
)

// Idle is a non-blocking [Store.Await], for tools. It returns a [*txlog.LockedError] if the log's
// owner is running.
func (s Store) Idle(ctx context.Context) (Store, error) {
	c := s.newClient()
	if err := c.checkServer(ctx); err != nil {
		return s, err
	}
	h, err := s.readHead(ctx, c)
	if err != nil {
		return s, err
	}
	if h.id.Cluster != c.cluster {
		return s, s.copyError(h)
	}
	// The owner is read first, as in Await.
	alive, err := c.getValue(ctx, keyspace(s.Prefix).aliveKey(), 0)
	if err != nil {
		return s, err
	}
	if bytes.Equal(alive, h.ownerValue) {
		return s, &txlog.LockedError{Dir: s.Prefix, Host: h.owner.Address}
	}
	s.expectedOwner = h.ownerValue
	return s, nil
}
