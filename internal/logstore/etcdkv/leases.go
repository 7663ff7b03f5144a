package etcdkv

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Grant implements etcdlog.Leases. etcd counts in whole seconds.
func (kv KV) Grant(ctx context.Context, ttl time.Duration) (int64, error) {
	resp, err := kv.Client.Grant(ctx, int64((ttl+time.Second-1)/time.Second))
	if err != nil {
		return 0, kv.router.handleError(err)
	}
	return int64(resp.ID), nil
}

// Renew implements etcdlog.Leases.
func (kv KV) Renew(ctx context.Context, lease int64) error {
	id := clientv3.LeaseID(lease)
	_, err := kv.Client.KeepAliveOnce(ctx, id)
	if isAuthError(err) {
		// The token may have ended. A unary call that needs one logs in again.
		if _, err = kv.Client.TimeToLive(ctx, id, clientv3.WithAttachedKeys()); err == nil {
			_, err = kv.Client.KeepAliveOnce(ctx, id)
		}
	}
	if err != nil {
		return kv.router.handleError(err)
	}
	return nil
}

// Revoke implements etcdlog.Leases.
func (kv KV) Revoke(ctx context.Context, lease int64) error {
	if _, err := kv.Client.Revoke(ctx, clientv3.LeaseID(lease)); err != nil {
		return kv.router.handleError(err)
	}
	return nil
}

var errWatchEnded = errors.New("etcdkv: the watch has ended")

// Changed implements etcdlog.KV.
func (kv KV) Changed(ctx context.Context, key string, after int64) error {
	// Without a leader, a member would stay silent.
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel()
	for resp := range kv.Client.Watch(ctx, key, clientv3.WithRev(after+1)) {
		if err := resp.Err(); err != nil {
			return wrapError(err)
		}
		if len(resp.Events) > 0 {
			return nil
		}
	}
	return errWatchEnded
}
