package coordinator

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// slowDescriber answers every call at once, except Describe.
type slowDescriber struct {
	*fakeDB
	guard sync.Mutex
	delay time.Duration
	// limits has the time that each Describe was given.
	limits []time.Duration
}

func (d *slowDescriber) Describe(ctx context.Context) (participant.Description, error) {
	deadline, _ := ctx.Deadline()
	d.guard.Lock()
	d.limits = append(d.limits, time.Until(deadline))
	delay := d.delay
	d.guard.Unlock()
	select {
	case <-time.After(delay):
		return d.fakeDB.Describe(ctx)
	case <-ctx.Done():
		return participant.Description{}, ctx.Err()
	}
}

// slowDown sets the time that a Describe takes, and returns the limits since the last call.
func (d *slowDescriber) slowDown(delay time.Duration) (limits []time.Duration) {
	d.guard.Lock()
	defer d.guard.Unlock()
	limits, d.limits, d.delay = d.limits, nil, delay
	return limits
}

// interrupt takes a down during a commit, so that it is described again when it is back.
func (w *world) interrupt(c *Coordinator) {
	w.t.Helper()
	id, votes := w.begun(c)
	w.dbs["a"].set(func(d *fakeDB) { d.down = true })
	w.commit(c, id, votes, txn.AckDecided)
	synctest.Wait()
	w.dbs["a"].set(func(d *fakeDB) { d.down = false })
}

func (w *world) openSlow(callTimeout time.Duration) (*Coordinator, *slowDescriber) {
	w.t.Helper()
	slow := &slowDescriber{fakeDB: w.dbs["a"]}
	return w.open(func(cfg *Config) {
		cfg.CallTimeout, cfg.Resources[0].Manager = callTimeout, slow
	}), slow
}

func TestSlowDescribeLeavesNoOrphan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c, slow := w.openSlow(300 * time.Millisecond)
		late, err := c.Begin(t.Context(), txn.BeginRequest{Resources: []string{"a", "b"}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Rollback(t.Context(), late.ID, "too slow"); err != nil {
			t.Fatal(err)
		}
		slow.slowDown(time.Second)
		w.interrupt(c)
		w.settled()
		// Only a listing finds this branch.
		w.dbs["a"].prepare(late.Branches[0].Name)
		w.settled()
		w.want2(map[string][2]int{"a": {1, 1}})
	})
}

func TestDescribeTimeoutGrowsToTheDefault(t *testing.T) {
	const s = time.Second
	for _, want := range [][]time.Duration{
		{s, 2 * s, 4 * s, 5 * s, 5 * s},
		{5 * s, 5 * s, 5 * s},
		{8 * s, 8 * s, 8 * s},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			c, slow := w.openSlow(want[0])
			// The second outage starts at CallTimeout again.
			for range 2 {
				slow.slowDown(time.Hour)
				w.interrupt(c)
				time.Sleep(time.Minute)
				got := slow.slowDown(0)
				if len(got) < len(want) || !slices.Equal(got[:len(want)], want) {
					t.Errorf("limits %v, want %v first", got, want)
				}
				time.Sleep(time.Minute)
			}
		})
	}
}
