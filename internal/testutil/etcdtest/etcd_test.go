package etcdtest

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

func TestMain(m *testing.M) { testmain.Run(m) }

func put(key, value string) etcdlog.Txn {
	return etcdlog.Txn{Then: []etcdlog.Op{{Key: key, Value: []byte(value)}}}
}

// TestRequestsOutliveTheirSender: what a process has sent takes effect, although it gets no answer.
// What it had not sent does not.
func TestRequestsOutliveTheirSender(t *testing.T) {
	for name, c := range map[string]struct {
		fault   func(*Conn)
		arrives bool
	}{
		"stands still":  {func(c *Conn) { c.Hold(time.Minute) }, true},
		"gets nothing":  {func(c *Conn) { c.Cut(false, true) }, true},
		"sends nothing": {func(c *Conn) { c.Cut(true, false) }, false},
		"has ended":     {func(c *Conn) { c.Sever() }, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := New()
				conn := e.Connect(Faults{})
				c.fault(conn)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if _, err := conn.Txn(ctx, put("/a", "1")); err == nil {
					t.Error("the call has an answer")
				}
				time.Sleep(time.Hour)
				if _, there := e.Keys()["/a"]; there != c.arrives {
					t.Errorf("the request has arrived: %v", there)
				}
			})
		})
	}
}

// TestTransactionsArriveTwice: each takes effect again, some time later.
func TestTransactionsArriveTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := New()
		c := e.Connect(Faults{Seed: 1, Twice: 1000, Lateness: time.Minute})
		for _, value := range []string{"1", "2"} {
			if _, err := c.Txn(t.Context(), put("/a/f/1", value)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Hour)
		e.Keys()
		if again := e.Rewritten(); len(again) != 3 {
			t.Errorf("two transactions that arrive twice have written %q again", again)
		}
	})
}

// TestLeasesAndHistory: a key goes with its lease, and is still there in the revision before.
func TestLeasesAndHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := New()
		c := e.Connect(Faults{})
		lease, err := c.Grant(t.Context(), 2*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		leased := put("/a", "1")
		leased.Then[0].Lease = lease
		made, err := c.Txn(t.Context(), leased)
		if err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		if err := c.Changed(t.Context(), "/a", made.Revision); err != nil ||
			time.Since(begin) < time.Second {
			t.Errorf("the key has changed after %v: %v", time.Since(begin), err)
		}
		at := etcdlog.Range{From: "/a", To: "/b", Limit: 1}
		if p, err := c.Range(t.Context(), at); err != nil || len(p.Pairs) != 0 {
			t.Errorf("the key outlives its lease: %+v, %v", p, err)
		}
		at.Revision = made.Revision
		if p, err := c.Range(t.Context(), at); err != nil || len(p.Pairs) != 1 {
			t.Errorf("the revision before has %+v, %v", p, err)
		}
		for range keptRevisions {
			if _, err := c.Txn(t.Context(), put("/b", "1")); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := c.Range(t.Context(), at); !errors.Is(err, etcdlog.ErrCompacted) {
			t.Errorf("an old revision: %v", err)
		}
		if err := c.Renew(t.Context(), lease); !errors.Is(err, etcdlog.ErrNoLease) {
			t.Errorf("renew a lease that has ended: %v", err)
		}
	})
}
