//go:build integration || soak

package etcdkv_test

import (
	"context"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/logstore/etcdkv"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// TestAppendsFollowTheLeader of etcd, also when it is killed.
func TestAppendsFollowTheLeader(t *testing.T) { followLeader(t, "") }

func followLeader(t *testing.T, program string) {
	c := testdb.Etcd(t, etcdhost.Config{Program: program, Members: 3})
	kv, err := etcdkv.Dial(clientv3.Config{Endpoints: c.Addresses(), Logger: zap.NewNop()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer kv.Client.Close()
	s := etcdlog.Store{KV: kv, Prefix: "/bank"}
	if err := s.Create(t.Context(), 0xabc, time.Now()); err != nil {
		t.Fatal(err)
	}
	o := open(t, s)
	leader := func() *etcdhost.Member {
		t.Helper()
		var found *etcdhost.Member
		testmain.Await(t, "the leader alone is called", func() bool {
			at := kv.Client.Endpoints()
			i := slices.IndexFunc(c.Members, func(m *etcdhost.Member) bool {
				return m.Address == at[0]
			})
			found = c.Members[i]
			// A killed member never answers.
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			status, err := kv.Client.Status(ctx, at[0])
			return len(at) == 1 && err == nil && status.Leader == status.Header.MemberId
		})
		return found
	}
	first := leader()
	o.put(t, "a")
	first.Kill()
	o.put(t, "b")
	if leader() == first {
		t.Error("a killed member leads")
	}
	o.put(t, "c")
}
