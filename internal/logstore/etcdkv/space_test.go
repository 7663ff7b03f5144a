//go:build integration || soak

package etcdkv_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/logstore/etcdkv"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txn"
)

// must ends the test if the last result of a call is an error.
func must(t *testing.T) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

func wantQuota(t *testing.T, kv etcdkv.KV, want int64) {
	t.Helper()
	if used, got, err := kv.Space(t.Context()); err != nil || got != want || used == 0 {
		t.Fatalf("%d bytes of %d are used, want a quota of %d: %v", used, got, want, err)
	}
}

// fill writes until this share of the quota is in use, or etcd refuses.
func (m *member) fill(t *testing.T, kv etcdkv.KV, percent int64) {
	t.Helper()
	for i := 0; ; i++ {
		s, err := kv.Client.Status(t.Context(), m.client)
		must(t)(s, err)
		if s.DbSizeInUse >= quota*percent/100 {
			return
		}
		// Small values leave few free pages.
		puts := make([]etcdlog.Op, 32)
		for n := range puts {
			puts[n] = etcdlog.Op{Key: fmt.Sprint("s/", i, "/", n), Value: make([]byte, 8000)}
		}
		res, err := kv.Txn(t.Context(), etcdlog.Txn{Then: puts})
		if errors.Is(err, etcdlog.ErrFull) {
			return
		}
		must(t)(res, err)
		// Status shows the size of the last commit, and a physical compaction commits.
		must(t)(kv.Client.Compact(t.Context(), res.Revision, clientv3.WithCompactPhysical()))
	}
}

// compact deletes what fill has written, and its history.
func (m *member) compact(t *testing.T, kv etcdkv.KV) {
	t.Helper()
	gone, err := kv.Client.Delete(t.Context(), "s/", clientv3.WithPrefix())
	must(t)(gone, err)
	must(t)(kv.Client.Compact(t.Context(), gone.Header.Revision, clientv3.WithCompactPhysical()))
}

// checkSpace takes etcd under a coordinator to the guard, to the alarm, and back.
func checkSpace(t *testing.T, program string) {
	m := start(t, etcdhost.Config{Program: program, Quota: quota})
	admin, b := m.connect(t), newBank(t, m)
	c := b.coordinator("owner")
	b.awaitCommit(c)
	wantQuota(t, admin, quota)

	m.fill(t, admin, 82)
	b.awaitRefusal(c)
	m.compact(t, admin)
	testmain.Await(t, "a compaction is enough", func() bool {
		// etcd releases the pages with its next writes.
		must(t)(admin.Client.Put(t.Context(), "tick", ""))
		return c.Room()
	})
	b.awaitCommit(c)

	running, err := b.work(t.Context(), c, "running", 5*time.Minute)
	must(t)(running, err)
	m.fill(t, admin, 200)
	b.awaitRefusal(c)
	m.compact(t, admin)
	must(t)(admin.Client.Defragment(t.Context(), m.client))
	if _, _, err := admin.Space(t.Context()); !errors.Is(err, etcdlog.ErrFull) {
		t.Fatalf("the space of a small database with an alarm: %v", err)
	}
	b.wantRollback(c, running)
	b.awaitRefusal(c)
	must(t)(admin.Client.AlarmDisarm(t.Context(), &clientv3.AlarmMember{}))
	b.awaitCommit(c)
}

func (b *bank) awaitCommit(c *coordinator.Coordinator) {
	b.t.Helper()
	testmain.Await(b.t, "a transaction commits", func() bool {
		_, err := b.add(b.t.Context(), c)
		return err == nil
	})
}

func (b *bank) awaitRefusal(c *coordinator.Coordinator) {
	b.t.Helper()
	testmain.Await(b.t, "a transaction is refused", func() bool {
		begun, err := c.Begin(b.t.Context(), txn.BeginRequest{Resources: []string{"a"}})
		if err == nil {
			_, _ = c.Unused(b.t.Context(), begun.ID)
		}
		return txn.ReasonOf(err) == txn.ReasonLogFull
	})
}

// wantRollback commits a transaction when the coordinator knows of the alarm.
func (b *bank) wantRollback(c *coordinator.Coordinator, id txn.ID) {
	b.t.Helper()
	testmain.Await(b.t, "the alarm is noticed", func() bool { return !c.Writable() })
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	defer cancel()
	r, err := c.Commit(ctx, txn.CommitRequest{ID: id})
	for errors.Is(err, txn.ErrUnknown) && ctx.Err() == nil {
		r, err = c.Commit(ctx, txn.CommitRequest{ID: id})
	}
	if err != nil || r.Outcome != txn.OutcomeRolledBack || r.Cause != txn.CauseLogFull {
		b.t.Errorf("a commit during the alarm: %+v, %v", r, err)
	}
}
