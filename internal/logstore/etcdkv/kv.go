// Package etcdkv implements etcdlog.KV with the client of etcd. It sends calls to the leader, and
// reads the status, quota and alarms of each member. Package txlog/etcdlog/etcdclient is its public
// face; gavel's commands also use [KV.Members] and [Site].
package etcdkv

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// KV is an etcdlog.KV at an etcd cluster.
type KV struct {
	// Client stays the caller's, who closes it.
	Client  *clientv3.Client
	router  *router
	metrics *metricsReader
}

// maxReconnectDelay replaces gRPC's two minutes, for which an etcd that is back would stay unused.
const maxReconnectDelay = time.Second

// Dial makes a client. It waits for etcd only if cfg has a user, and names a wrong password as the
// calls of the KV do. The caller closes Client.
//
// loadTLS returns the settings for an HTTPS request to a member. It is nil if etcd has no TLS.
func Dial(cfg clientv3.Config, loadTLS func() (*tls.Config, error)) (KV, error) {
	reconnect := grpc.ConnectParams{Backoff: backoff.DefaultConfig,
		MinConnectTimeout: 20 * time.Second} // gRPC's default, which this option would set to 0
	reconnect.Backoff.MaxDelay = maxReconnectDelay
	cfg.DialOptions = append(slices.Clip(cfg.DialOptions), grpc.WithConnectParams(reconnect),
		// This removes the client's interceptor, which logs in for each stream: for each renewal of
		// a lease and each watch. A login costs etcd a bcrypt hash and a write. Streams use the
		// token of the unary calls instead, which log in when it has ended.
		grpc.WithStreamInterceptor(nil))
	c, err := clientv3.New(cfg)
	if errors.Is(err, context.DeadlineExceeded) {
		return KV{}, fmt.Errorf("%w: log in: %w", etcdlog.ErrUnreachable, err)
	}
	if err != nil {
		return KV{}, wrapError(err)
	}
	return KV{Client: c, router: &router{client: c, members: c.Endpoints()},
		metrics: &metricsReader{loadTLS: loadTLS}}, nil
}

// Txn implements etcdlog.KV.
func (kv KV) Txn(ctx context.Context, t etcdlog.Txn) (etcdlog.Result, error) {
	var conds []clientv3.Cmp
	for _, c := range t.If {
		conds = append(conds, toCmp(c))
	}
	var thenOps, elseOps []clientv3.Op
	for _, op := range t.Then {
		if op.End != "" {
			thenOps = append(thenOps, clientv3.OpDelete(op.Key, clientv3.WithRange(op.End)))
		} else {
			thenOps = append(thenOps, clientv3.OpPut(op.Key, string(op.Value),
				clientv3.WithLease(clientv3.LeaseID(op.Lease))))
		}
	}
	for _, key := range t.Else {
		elseOps = append(elseOps, clientv3.OpGet(key))
	}
	resp, err := kv.Client.Txn(ctx).If(conds...).Then(thenOps...).Else(elseOps...).Commit()
	if err != nil {
		return etcdlog.Result{}, kv.router.handleError(err)
	}
	res := etcdlog.Result{OK: resp.Succeeded, Cluster: resp.Header.ClusterId,
		Revision: resp.Header.Revision}
	if res.OK {
		return res, nil
	}
	for _, r := range resp.Responses {
		var value []byte
		if found := r.GetResponseRange().GetKvs(); len(found) > 0 {
			value = found[0].Value
		}
		res.Values = append(res.Values, value)
	}
	return res, nil
}

// toCmp is a condition as etcd takes it. The comparison of a value fails if there is no such key.
func toCmp(c etcdlog.Cond) clientv3.Cmp {
	switch {
	case c.Value != nil:
		return clientv3.Compare(clientv3.Value(c.Key), "=", string(c.Value))
	case c.Exists:
		return clientv3.Compare(clientv3.CreateRevision(c.Key), ">", 0)
	}
	return clientv3.Compare(clientv3.CreateRevision(c.Key), "=", 0)
}

// Range implements etcdlog.KV. Without other options, etcd reads linearizable, and in the order of
// the keys.
func (kv KV) Range(ctx context.Context, r etcdlog.Range) (etcdlog.Page, error) {
	resp, err := kv.Client.Get(ctx, r.From, clientv3.WithRange(r.To),
		clientv3.WithLimit(int64(r.Limit)), clientv3.WithRev(r.Revision))
	if err != nil {
		return etcdlog.Page{}, kv.router.handleError(err)
	}
	p := etcdlog.Page{Cluster: resp.Header.ClusterId, Revision: resp.Header.Revision}
	for _, found := range resp.Kvs {
		p.Pairs = append(p.Pairs, etcdlog.Pair{Key: string(found.Key), Value: found.Value})
	}
	return p, nil
}

// authErrors are etcd's answers to a wrong user or password, to none, and to one without the
// rights.
var authErrors = []error{rpctypes.ErrAuthFailed, rpctypes.ErrUserEmpty,
	rpctypes.ErrPermissionDenied, rpctypes.ErrInvalidAuthToken, rpctypes.ErrAuthOldRevision}

func isAuthError(err error) bool {
	return slices.ContainsFunc(authErrors, func(e error) bool { return errors.Is(err, e) })
}

// wrapError wraps the sentinel of package etcdlog that matches an error of etcd, if there is one.
func wrapError(err error) error {
	switch {
	case errors.Is(err, rpctypes.ErrNoSpace):
		return fmt.Errorf("%w: %w", etcdlog.ErrFull, err)
	case errors.Is(err, rpctypes.ErrCompacted), errors.Is(err, rpctypes.ErrFutureRev):
		// A log asks only for revisions that it has seen: a future one was lost in a restore.
		return fmt.Errorf("%w: %w", etcdlog.ErrCompacted, err)
	case errors.Is(err, rpctypes.ErrLeaseNotFound):
		return fmt.Errorf("%w: %w", etcdlog.ErrNoLease, err)
	case isAuthError(err):
		return fmt.Errorf("%w: %w", etcdlog.ErrDenied, err)
	case errors.Is(err, rpctypes.ErrCorrupt):
		return fmt.Errorf("%w: %w", etcdlog.ErrDamaged, err)
	}
	return fmt.Errorf("etcdkv: %w", err)
}
