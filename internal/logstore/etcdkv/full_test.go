//go:build integration || soak

package etcdkv_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txn"
)

// unknownQuota is an etcd that shows only by a refused write that it is full.
type unknownQuota struct{ etcdlog.KV }

func (unknownQuota) Space(context.Context) (used, quota int64, err error) { return 1, 0, nil }

// TestNoCallHangsAtAFullEtcd: the commit that meets the limit is unknown until there is space. A
// later one rolls back, and new transactions are refused.
func TestNoCallHangsAtAFullEtcd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		etcd, ctx := etcdtest.New(), t.Context()
		s := etcdlog.Store{KV: unknownQuota{etcd.Connect(etcdtest.Faults{})}, Prefix: "/bank"}
		must(t)(nil, s.Create(ctx, 0xf, time.Now()))
		b := newStores(t)
		c := b.open(s)
		b.awaitCommit(c)
		first, err := b.work(ctx, c, "first", 5*time.Minute)
		must(t)(first, err)
		second, err := b.work(ctx, c, "second", 5*time.Minute)
		must(t)(second, err)
		time.Sleep(time.Second)
		etcd.Fill(true)
		limited, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		_, err = c.Commit(limited, txn.CommitRequest{ID: first})
		if !errors.Is(err, txn.ErrUnknown) || limited.Err() != nil {
			t.Fatalf("the commit that meets the limit: %v", err)
		}
		b.wantRollback(c, second)
		for range 30 {
			time.Sleep(100 * time.Millisecond)
			_, err := c.Begin(ctx, txn.BeginRequest{Resources: []string{"a"}})
			if txn.ReasonOf(err) != txn.ReasonLogFull {
				t.Fatalf("a new transaction: %v", err)
			}
		}
		etcd.Fill(false)
		b.awaitCommit(c)
		if r, err := c.Outcome(ctx, first); err != nil || r.Outcome != txn.OutcomeCommitted {
			t.Errorf("the commit that has waited: %+v, %v", r, err)
		}
	})
}
