//go:build integration || soak

package etcdkv_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/internal/logstore/etcdkv"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// calls counts the logins of a client.
type calls struct {
	logins atomic.Int64
	// deniesStatus answers as 3.6.5 does to a user without root.
	deniesStatus bool
}

func (c *calls) intercept(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn,
	invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	switch req.(type) {
	case *etcdserverpb.AuthenticateRequest:
		c.logins.Add(1)
	case *etcdserverpb.StatusRequest:
		if c.deniesStatus {
			return rpctypes.ErrGRPCPermissionDenied
		}
	}
	return invoke(ctx, method, req, reply, cc, opts...)
}

// login is a client of a user that is closed with the test.
func (m *member) login(t *testing.T, user string, c *calls) etcdkv.KV {
	t.Helper()
	kv, err := etcdkv.Dial(clientv3.Config{Endpoints: []string{m.client}, Username: user,
		Password: "secret", Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(c.intercept)}}, nil)
	must(t)(kv, err)
	t.Cleanup(func() { _ = kv.Client.Close() })
	return kv
}

// checkUser works as a user with the rights to the keys of one log. rights has added root.
func checkUser(t *testing.T, m *member) {
	admin := m.connect(t).Client
	must(t)(admin.RoleAdd(t.Context(), "bank"))
	must(t)(admin.RoleGrantPermission(t.Context(), "bank", "/team/bank/", "/team/bank0",
		clientv3.PermissionType(clientv3.PermReadWrite)))
	must(t)(admin.UserAdd(t.Context(), "ann", "secret"))
	must(t)(admin.UserGrantRole(t.Context(), "ann", "bank"))
	must(t)(admin.AuthEnable(t.Context()))
	t.Run("owns a log", func(t *testing.T) {
		kv := m.login(t, "ann", &calls{})
		s := etcdlog.Store{KV: kv, Prefix: "/team/bank"}
		must(t)(nil, s.Create(t.Context(), 0xa, time.Now()))
		open(t, s).put(t, "a")
		wantQuota(t, kv, 2<<30)
	})
	t.Run("gets no status", func(t *testing.T) {
		kv := m.login(t, "ann", &calls{deniesStatus: true})
		wantQuota(t, kv, 2<<30)
		got := kv.Members(t.Context())[0]
		want := m.login(t, "root", &calls{}).Members(t.Context())[0]
		if got.Err != nil || got.Version != want.Version || !got.Leader {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
	t.Run("logs in once", func(t *testing.T) { checkLogins(t, m) })
}

func checkLogins(t *testing.T, m *member) {
	var c calls
	kv := m.login(t, "ann", &c)
	lease, err := kv.Grant(t.Context(), time.Hour)
	must(t)(lease, err)
	put := etcdlog.Txn{Then: []etcdlog.Op{{Key: "/team/bank/k", Value: []byte("v"), Lease: lease}}}
	for range 5 {
		res, err := kv.Txn(t.Context(), put)
		must(t)(res, err)
		must(t)(nil, kv.Renew(t.Context(), lease))
		must(t)(nil, kv.Changed(t.Context(), "/team/bank/k", res.Revision-1))
	}
	if n := c.logins.Load(); n != 1 {
		t.Errorf("%d logins for 5 renewals and 5 watches", n)
	}
	// That ends the user's tokens.
	must(t)(m.login(t, "root", &calls{}).Client.UserChangePassword(t.Context(), "ann", "secret"))
	if err := kv.Renew(t.Context(), lease); err != nil || c.logins.Load() > 2 {
		t.Errorf("a renewal with a token that has ended: %v, %d logins", err, c.logins.Load())
	}
}
