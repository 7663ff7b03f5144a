//go:build integration || soak

package etcdkv_test

import (
	"context"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/logstore/etcdkv"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// renewsElsewhere leaves a lease as a copy of etcd's data directory has it: valid, and not renewed.
type renewsElsewhere struct{ etcdkv.KV }

func (renewsElsewhere) Renew(context.Context, int64) error { return nil }

func TestOnlyARenewingOwnerIsTrusted(t *testing.T) {
	t.Parallel()
	kv := start(t, etcdhost.Config{}).connect(t)
	s := etcdlog.Store{KV: kv, Prefix: "/bank", Address: "staging"}
	must(t)(nil, s.Create(t.Context(), 0xabc, time.Now()))
	copied := etcdlog.Store{KV: renewsElsewhere{kv}, Prefix: s.Prefix, Address: "production"}
	open(t, copied)
	if address, _, err := s.Owner(t.Context()); address != "" || err != nil {
		t.Errorf("a command trusts the copied owner: %q, %v", address, err)
	}
	open(t, copied)
	must(t)(s.Await(t.Context(), func(_ context.Context, address string) bool {
		t.Errorf("a standby trusts the copied owner: %q", address)
		return false
	}))
	open(t, s)
	testmain.Await(t, "the idle owner is found", func() bool {
		address, _, err := s.Owner(t.Context())
		return err == nil && address == s.Address
	})
}
