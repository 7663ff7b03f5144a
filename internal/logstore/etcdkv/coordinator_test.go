//go:build integration || soak

package etcdkv_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/participant/kv"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog/etcdclient"
	"github.com/gavel-tx/gavel/txn"
)

// bank is two stores, and the coordinators that want their log.
type bank struct {
	t      *testing.T
	member *member
	stores map[string]*kv.Store
}

// coordinator takes the log, from its owner too.
func (b *bank) coordinator(address string) *coordinator.Coordinator {
	b.t.Helper()
	s := etcdlog.Store{KV: b.member.connect(b.t), Prefix: "/coordinators", Address: address}
	s, err := s.Await(b.t.Context(), func(context.Context, string) bool { return true })
	if err != nil {
		b.t.Fatal(err)
	}
	return b.open(s)
}

// open runs a coordinator until the test ends.
func (b *bank) open(s etcdlog.Store) *coordinator.Coordinator {
	b.t.Helper()
	cfg := coordinator.Config{Tenure: etcdclient.Tenure{Store: s},
		Logger: slog.New(slog.DiscardHandler)}
	for name, store := range b.stores {
		cfg.Resources = append(cfg.Resources,
			coordinator.Resource{Name: name, Kind: "kv", Manager: store})
	}
	c, err := coordinator.Open(b.t.Context(), cfg)
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { _ = c.Close() })
	return c
}

var errRolledBack = errors.New("rolled back")

// work begins a transaction that adds 1 to a key at both stores.
func (b *bank) work(
	ctx context.Context, c *coordinator.Coordinator, key string, timeout time.Duration,
) (txn.ID, error) {
	begun, err := c.Begin(ctx, txn.BeginRequest{Resources: []string{"a", "b"}, Timeout: timeout})
	if err != nil {
		return txn.ID{}, err
	}
	for _, branch := range begun.Branches {
		_, err := b.stores[branch.Resource].Apply(ctx, branch.Name, 1,
			[]kv.Op{{Kind: kv.OpAdd, Key: []byte(key), Delta: 1}})
		if err != nil {
			return begun.ID, err
		}
	}
	return begun.ID, nil
}

// add adds 1 to the sum at both stores.
func (b *bank) add(ctx context.Context, c *coordinator.Coordinator) (txn.ID, error) {
	id, err := b.work(ctx, c, "sum", time.Second)
	if err != nil {
		return id, err
	}
	r, err := c.Commit(ctx, txn.CommitRequest{ID: id, Ack: txn.AckApplied})
	if err == nil && r.Outcome == txn.OutcomeRolledBack {
		err = errRolledBack
	} else if err == nil && r.Outcome != txn.OutcomeCommitted {
		err = fmt.Errorf("%+v", r)
	}
	return id, err
}

// newStores is a bank without a log.
func newStores(t *testing.T) *bank {
	b := &bank{t: t, stores: map[string]*kv.Store{}}
	for _, name := range []string{"a", "b"} {
		store, err := kv.Open(kv.Config{Dir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = store.Close() })
		b.stores[name] = store
	}
	return b
}

// newBank makes the stores and the log.
func newBank(t *testing.T, m *member) *bank {
	b := newStores(t)
	b.member = m
	made := etcdlog.Store{KV: m.connect(t), Prefix: "/coordinators"}
	if err := made.Create(t.Context(), 0xc0, time.Now()); err != nil {
		t.Fatal(err)
	}
	return b
}

// coordinators has a second one take the log from the first, which does not know it.
func coordinators(t *testing.T, m *member) {
	b := newBank(t, m)
	first := b.coordinator("first")
	var ids []txn.ID
	add := func(c *coordinator.Coordinator) {
		t.Helper()
		id, err := b.add(t.Context(), c)
		for errors.Is(err, errRolledBack) {
			// A store drops work that is older than the coordinator's first call.
			id, err = b.add(t.Context(), c)
		}
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, id)
	}
	for range 10 {
		add(first)
	}
	second := b.coordinator("second")
	add(second)
	last := ids[len(ids)-1]
	if _, err := first.Outcome(t.Context(), last); !errors.Is(err, txn.ErrUnknown) {
		t.Errorf("the deposed coordinator about a transaction of its successor: %v", err)
	}
	if _, err := b.add(t.Context(), first); err == nil {
		t.Error("the deposed coordinator commits")
	}
	for _, id := range ids {
		if r, err := second.Outcome(t.Context(), id); err != nil ||
			r.Outcome != txn.OutcomeCommitted {
			t.Errorf("%v: %v, %v", id, r.Outcome, err)
		}
	}
	for name, store := range b.stores {
		e, err := store.Get(t.Context(), [][]byte{[]byte("sum")})
		if err != nil || string(e[0].Value) != "11" {
			t.Errorf("the sum at %s is %+v, %v", name, e, err)
		}
	}
}
