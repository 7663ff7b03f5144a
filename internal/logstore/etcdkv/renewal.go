package etcdkv

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// renewalWindow exceeds the unit in which etcd reports the remaining time of a lease.
const renewalWindow = 1050 * time.Millisecond

// ReadIfRenewed returns the value of a key once its lease's holder is seen to run, or nil if the
// key is missing or expires. See [etcdlog.Store.Owner].
func (kv KV) ReadIfRenewed(ctx context.Context, key string, writes etcdlog.Range) ([]byte, error) {
	var last *clientv3.GetResponse
	for isRenewed := false; ; {
		now, err := kv.Client.Get(ctx, key)
		if err != nil {
			return nil, kv.router.handleError(err)
		}
		if len(now.Kvs) == 0 {
			return nil, nil
		}
		// A new leader extends all leases, so the evidence must come from one term.
		found := now.Kvs[0]
		if found.Lease == 0 || isRenewed && now.Header.RaftTerm == last.Header.RaftTerm &&
			found.ModRevision == last.Kvs[0].ModRevision {
			return found.Value, nil
		}
		last = now
		isRenewed, err = kv.observeLease(ctx, clientv3.LeaseID(found.Lease), writes,
			now.Header.Revision)
		if err != nil {
			return nil, kv.router.handleError(err)
		}
	}
}

// observeLease reports whether, within renewalWindow, the remaining time of a lease does not fall,
// or a key in writes is put after a revision.
func (kv KV) observeLease(
	ctx context.Context, lease clientv3.LeaseID, writes etcdlog.Range, revision int64,
) (bool, error) {
	before, err := kv.Client.TimeToLive(ctx, lease)
	if err != nil {
		return false, err
	}
	window, cancel := context.WithTimeout(ctx, renewalWindow)
	defer cancel()
	for resp := range kv.Client.Watch(window, writes.From, clientv3.WithRange(writes.To),
		clientv3.WithRev(revision+1), clientv3.WithFilterDelete()) {
		if len(resp.Events) > 0 {
			return true, nil
		}
	}
	<-window.Done() // The watch may have failed early.
	after, err := kv.Client.TimeToLive(ctx, lease)
	if err != nil {
		return false, err
	}
	return before.TTL > 0 && before.TTL <= after.TTL && after.TTL <= after.GrantedTTL, nil
}
