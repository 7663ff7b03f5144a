package coordinator

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// crowded is a resource that tells what waits for its branches, as late as it is allowed to.
type crowded struct {
	*fakeDB
	asked int
	err   error
}

func (c *crowded) Waiting(ctx context.Context, names []txn.Name) (txn.Waiting, error) {
	c.asked += len(names)
	<-ctx.Done()
	return txn.Waiting{Total: 3}, c.err
}

// TestDetailsAskTheDatabases: for a second, and only those with a branch that may be prepared.
func TestDetailsAskTheDatabases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := &crowded{fakeDB: w.dbs["a"]}
		b := &crowded{fakeDB: w.dbs["b"], err: errors.New("the database is busy")}
		c := w.open(func(cfg *Config) {
			cfg.Resources[0].Manager, cfg.Resources[1].Manager = a, b
		})
		id, _ := w.begun(c)
		before := time.Now()
		d, err := c.Details(t.Context(), id)
		if err != nil || len(d.Waiting) != 2 || d.Waiting[0].Total != 3 ||
			d.Waiting[1].Unknown != "the database is busy" || a.asked+b.asked != 2 {
			t.Errorf("%+v, %v", d.Waiting, err)
		}
		if took := time.Since(before); took != waitersTimeout {
			t.Errorf("it took %v", took)
		}
		if _, err := c.Rollback(t.Context(), id, ""); err != nil {
			t.Fatal(err)
		}
		w.await("the answers of the databases", func() bool {
			r, err := c.Outcome(t.Context(), id)
			return err == nil && r.State == txn.StateRolledBack
		})
		if d, err := c.Details(t.Context(), id); err != nil || len(d.Waiting) != 0 ||
			a.asked+b.asked != 2 {
			t.Errorf("after the end: %+v, %v", d, err)
		}
	})
}

// limitedQueue has a sidecar's limit of names. One session waits for the branch blocker.
type limitedQueue struct {
	*fakeDB
	blocker txn.Name
}

func (q limitedQueue) Waiting(_ context.Context, names []txn.Name) (w txn.Waiting, err error) {
	if len(names) > txn.MaxBranches {
		return w, errors.New("too many names")
	}
	if slices.Contains(names, q.blocker) {
		w.Total = 1
	}
	return w, nil
}

func TestWaitersAreFoundAmongManyBranches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		q := limitedQueue{w.dbs["a"], txn.Name{Seq: 1}}
		c := w.open(func(cfg *Config) { cfg.Resources[0].Manager = q })
		names := append(make([]txn.Name, 2*txn.MaxBranches), q.blocker)
		got := c.queryWaiters(t.Context(), map[string][]txn.Name{"a": names, "b": names})
		if len(got) != 1 || got[0].Total != 1 {
			t.Errorf("%+v", got)
		}
	})
}
