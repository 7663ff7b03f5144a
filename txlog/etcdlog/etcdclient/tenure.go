package etcdclient

import (
	"context"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// Tenure is the value of [coordinator.Config.Tenure] for a log in etcd.
type Tenure struct {
	// Store is the location of the log. Use the result of [etcdlog.Store.Await]: any other store
	// takes the log even from a running owner.
	Store etcdlog.Store
}

// Open implements [coordinator.Tenure]. It returns the errors of [etcdlog.Store.Open]; after a
// [*txlog.LockedError] or [txlog.ErrMoved], await the log again.
func (t Tenure) Open(ctx context.Context, e txlog.Events) (coordinator.Log, error) {
	log, err := t.Store.Open(ctx, e)
	if err != nil {
		return nil, err
	}
	return log, nil
}
