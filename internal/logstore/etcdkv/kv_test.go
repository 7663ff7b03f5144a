//go:build integration || soak

package etcdkv_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/logstore/etcdkv"
	"github.com/gavel-tx/gavel/internal/testutil/kvtest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

func TestEtcd(t *testing.T) {
	t.Parallel()
	checkProgram(t, "")
}

func checkRelease(t *testing.T, release string) (program string) {
	program, err := testdb.EtcdRelease(t.Context(), release)
	if err != nil {
		t.Fatal(err)
	}
	checkProgram(t, program)
	return program
}

// checkProgram runs the tests that need one member, with a build of etcd.
func checkProgram(t *testing.T, program string) {
	m := start(t, etcdhost.Config{Program: program, Flags: []string{"--bcrypt-cost=4"}})
	for _, c := range kvtest.Cases() {
		t.Run(c.Name, func(t *testing.T) { c.Test(t, m.connect(t), m.connect(t)) })
	}
	t.Run("compaction", func(t *testing.T) { checkCompaction(t, m.connect(t)) })
	t.Run("rights", func(t *testing.T) { rights(t, m) })
	t.Run("a log changes hands", func(t *testing.T) { changesHands(t, m) })
	t.Run("two coordinators", func(t *testing.T) { coordinators(t, m) })
	t.Run("etcd is killed", func(t *testing.T) { killed(t, m) })
	t.Run("default quota", func(t *testing.T) { wantQuota(t, m.connect(t), 2<<30) })
	t.Run("metrics", func(t *testing.T) { checkMetrics(t, m) })
	t.Run("user without root", func(t *testing.T) { checkUser(t, m) })
	t.Run("space", func(t *testing.T) { checkSpace(t, program) })
}

// checkCompaction reads a revision that etcd no longer has.
func checkCompaction(t *testing.T, kv etcdkv.KV) {
	put := etcdlog.Txn{Then: []etcdlog.Op{{Key: "r/1", Value: []byte("v")}}}
	var res etcdlog.Result
	for range 2 {
		var err error
		if res, err = kv.Txn(t.Context(), put); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := kv.Client.Compact(t.Context(), res.Revision); err != nil {
		t.Fatal(err)
	}
	_, err := kv.Range(t.Context(), etcdlog.Range{From: "r/", To: "r0", Limit: 9,
		Revision: res.Revision - 1})
	if !errors.Is(err, etcdlog.ErrCompacted) {
		t.Errorf("a compacted revision: %v", err)
	}
}

// rights asks for users and passwords.
func rights(t *testing.T, m *member) {
	admin := m.connect(t).Client
	for _, user := range []string{"root", "eve"} {
		if _, err := admin.UserAdd(t.Context(), user, "secret"); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := admin.UserGrantRole(t.Context(), "root", "root"); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.AuthEnable(t.Context()); err != nil {
		t.Fatal(err)
	}
	open := func(user, password string) error {
		kv, err := etcdkv.Dial(clientv3.Config{Endpoints: []string{m.client}, Username: user,
			Password: password, Logger: zap.NewNop()}, nil)
		if err != nil {
			return err
		}
		defer kv.Client.Close()
		_, err = etcdlog.Store{KV: kv, Prefix: "/none"}.Open(t.Context(), txlog.Events{})
		return err
	}
	for _, c := range []struct {
		user, password string
		want           error
	}{
		{"", "", etcdlog.ErrDenied},
		{"eve", "secret", etcdlog.ErrDenied},
		{"root", "wrong", etcdlog.ErrDenied},
		{"nobody", "secret", etcdlog.ErrDenied},
		{"root", "secret", txlog.ErrNotALog},
	} {
		if err := open(c.user, c.password); !errors.Is(err, c.want) {
			t.Errorf("open as %q with the password %q: %v", c.user, c.password, err)
		}
	}
	root, err := etcdkv.Dial(clientv3.Config{Endpoints: []string{m.client}, Username: "root",
		Password: "secret", Logger: zap.NewNop()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Client.Close()
	if _, err := root.Client.AuthDisable(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// owner is an open log and what it reports.
type owner struct {
	*etcdlog.Log
	replayed []string
	durable  chan uint64
	failed   chan error
	rounds   chan uint64
}

func open(t *testing.T, s etcdlog.Store) *owner {
	t.Helper()
	o := &owner{durable: make(chan uint64, 1000), failed: make(chan error, 1),
		rounds: make(chan uint64, 10)}
	log, err := s.Open(t.Context(), txlog.Events{
		Replay: func(e txlog.Entry) error {
			o.replayed = append(o.replayed, string(e.Data))
			return nil
		},
		Persisted: func(p txlog.Persisted) { o.durable <- p.Index },
		Failed:    func(err error) { o.failed <- err },
		Confirmed: func(round uint64) { o.rounds <- round },
	})
	if err != nil {
		t.Fatal(err)
	}
	o.Log = log
	t.Cleanup(func() { _ = log.Close() })
	return o
}

// put appends records and waits until they are durable.
func (o *owner) put(t *testing.T, texts ...string) {
	t.Helper()
	var last uint64
	for _, text := range texts {
		var err error
		last, err = o.Append([]txlog.Record{{Type: 1, Data: []byte(text)}}, true)
		if err != nil {
			t.Fatal(err)
		}
	}
	for index := uint64(0); index < last; {
		select {
		case index = <-o.durable:
		case err := <-o.failed:
			t.Fatal(err)
		}
	}
}

func changesHands(t *testing.T, m *member) {
	s := etcdlog.Store{KV: m.connect(t), Prefix: "/bank", Address: "first"}
	if err := s.Create(t.Context(), 0xabc, time.Now()); err != nil {
		t.Fatal(err)
	}
	first := open(t, s)
	first.put(t, "a", "b")
	state := txlog.Record{Type: 2, Data: []byte("a and b")}
	if err := first.Snapshot(first.LSN(), slices.Values([]txlog.Record{state})); err != nil {
		t.Fatal(err)
	}
	first.put(t, "c", "d")
	first.Confirm(1)
	if round := <-first.rounds; round != 1 {
		t.Errorf("round %d is confirmed", round)
	}
	s.KV, s.Address = m.connect(t), "second"
	ctx, cancel := context.WithCancel(t.Context())
	if _, err := s.Await(ctx, func(_ context.Context, address string) bool {
		if address != "first" {
			t.Errorf("a standby waits for %q", address)
		}
		cancel()
		return false
	}); !errors.Is(err, context.Canceled) {
		t.Errorf("a standby beside a working owner: %v", err)
	}
	second := open(t, s)
	if want := []string{"a and b", "c", "d"}; !slices.Equal(second.replayed, want) {
		t.Errorf("replayed %q, not %q", second.replayed, want)
	}
	if _, err := first.Append(nil, true); err != nil {
		t.Fatal(err)
	}
	if err := <-first.failed; !errors.Is(err, etcdlog.ErrDeposed) {
		t.Errorf("the first owner fails with %v", err)
	}
	second.put(t, "e")
	if err := second.Close(); err != nil {
		t.Error(err)
	}
	if s, err := s.Await(t.Context(), nil); err != nil || s.Address != "second" {
		t.Errorf("the log is free: %v", err)
	}
}

// killed ends etcd under an owner and starts it again. The append that runs is not lost.
func killed(t *testing.T, m *member) {
	s := etcdlog.Store{KV: m.connect(t), Prefix: "/killed"}
	if err := s.Create(t.Context(), 0xdef, time.Now()); err != nil {
		t.Fatal(err)
	}
	o := open(t, s)
	o.put(t, "a")
	m.Kill()
	if _, err := o.Append([]txlog.Record{{Type: 1, Data: []byte("b")}}, true); err != nil {
		t.Fatal(err)
	}
	if err := m.Launch(t.Context()); err != nil {
		t.Fatal(err)
	}
	o.put(t, "c")
	if got := open(t, s).replayed; !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("replayed %q", got)
	}
}
