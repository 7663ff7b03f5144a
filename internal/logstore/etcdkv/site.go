package etcdkv

import (
	"context"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// Site is a place in etcd to which logs come, and from which they go.
type Site struct{ etcdlog.Store }

// SetAside implements coordinator.Site.
func (s Site) SetAside(ctx context.Context, to string) (coordinator.Aside, error) {
	old, err := s.Store.SetAside(ctx, to)
	if old.Prefix == s.Prefix {
		return coordinator.Aside{}, err
	}
	return coordinator.Aside{Reader: old, Name: old.Prefix, Done: s.Done}, err
}
