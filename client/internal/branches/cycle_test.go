package branches_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

// enlistsAll returns all branches at each Begin, so it needs no record of earlier calls.
type enlistsAll struct{ nobody }

func (e enlistsAll) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	r.Resources = []string{"a", "b", "c", "d"}
	return e.nobody.Begin(ctx, r)
}

func newSmall(name string, size int) *small {
	s := &small{name, make(chan struct{}, size)}
	for range size {
		s.free <- struct{}{}
	}
	return s
}

// useInOrder returns a function that pauses after it has joined each pool.
func useInOrder(pause time.Duration, order ...*small) func(context.Context) error {
	return func(ctx context.Context) error {
		for _, s := range order {
			if err := s.use(ctx); err != nil {
				return err
			}
			time.Sleep(pause)
		}
		return nil
	}
}

func useInParallel(pools []*small) func(context.Context) error {
	return func(ctx context.Context) error {
		var joins sync.WaitGroup
		errs := make([]error, len(pools))
		for i, s := range pools {
			joins.Go(func() { errs[i] = s.use(ctx) })
		}
		joins.Wait()
		return errors.Join(errs...)
	}
}

// TestRandomOrdersNeverStandStill mixes orders, unused names and parallel joins. With odd seeds,
// some transactions have no names, and with two pools only those may fail.
func TestRandomOrdersNeverStandStill(t *testing.T) {
	seeds := []uint64{2461, 9447} // These have rare cycles with parallel joins.
	for seed := range uint64(300) {
		seeds = append(seeds, seed)
	}
	for _, seed := range seeds {
		synctest.Test(t, func(t *testing.T) {
			random, start := rand.New(rand.NewPCG(seed, 0)), time.Now()
			var pools []*small
			for _, name := range []string{"a", "b", "c", "d"}[:2+random.IntN(3)] {
				pools = append(pools, newSmall(name, 1+random.IntN(3)))
			}
			c := client.New(enlistsAll{}, client.Timeout(time.Hour))
			var all sync.WaitGroup
			for range 30 {
				names, work := drawWork(random, pools)
				if seed%2 == 1 && random.IntN(2) == 0 {
					names = nil
				}
				all.Go(func() {
					err := c.InTx(t.Context(), work, client.Uses(names...))
					aborted, ok := errors.AsType[*client.AbortedError](err)
					mayFail := names == nil || seed%2 == 1 && len(pools) > 2
					if err != nil && (!mayFail || !ok || !aborted.Retryable) {
						t.Errorf("seed %d, names %q: %v", seed, names, err)
					}
				})
				time.Sleep(time.Duration(random.IntN(1e6)))
			}
			if all.Wait(); time.Since(start) > time.Minute {
				t.Errorf("seed %d: only a timeout has ended a wait", seed)
			}
		})
	}
}

func drawWork(random *rand.Rand, pools []*small) (names []string, _ func(context.Context) error) {
	var order []*small
	for _, i := range random.Perm(len(pools))[:1+random.IntN(len(pools))] {
		if names = append(names, pools[i].name); random.IntN(5) > 0 {
			order = append(order, pools[i])
		}
	}
	if random.IntN(5) == 0 {
		return names, useInParallel(order)
	}
	return names, useInOrder(time.Duration(random.IntN(1e7)), order...)
}

// TestDelayOfUnusedNames: a transaction holds the only connection of a, and waits for a second
// transaction that uses only b. The clock is simulated.
func TestDelayOfUnusedNames(t *testing.T) {
	for name, tc := range map[string]struct {
		sizeOfB    int
		isDetached bool
		want       time.Duration
	}{
		"spare connection": {sizeOfB: 2, want: time.Second},
		"detached":         {sizeOfB: 1, isDetached: true},
		"last connection":  {sizeOfB: 1, want: time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			a, b, start := newSmall("a", 1), newSmall("b", tc.sizeOfB), time.Now()
			c := client.New(nobody{}, client.Uses("a", "b"))
			err := c.InTx(t.Context(), func(ctx context.Context) error {
				other := t.Context()
				if tc.isDetached {
					other = client.Detach(ctx)
				}
				return errors.Join(a.use(ctx), c.InTx(other, b.use))
			})
			if got := time.Since(start); err != nil || got != tc.want {
				t.Errorf("%s: %v after %v, want a commit after %v", name, err, got, tc.want)
			}
		})
	}
}

// TestBusyPoolStarvesNoRequest: the queue of a never empties, and a request for b must get a turn.
func TestBusyPoolStarvesNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newSmall("a", 1), newSmall("b", 1)
		c := client.New(nobody{}, client.Uses("a", "b"), client.Timeout(time.Hour))
		var all sync.WaitGroup
		for range 3 {
			all.Go(func() {
				for range 20 {
					if err := c.InTx(t.Context(), useInOrder(time.Second, a)); err != nil {
						t.Error(err)
					}
				}
			})
		}
		synctest.Wait()
		start := time.Now()
		if err := c.InTx(t.Context(), b.use); err != nil || time.Since(start) > 3*time.Second {
			t.Errorf("%v after %v, want a commit after the three older requests", err,
				time.Since(start))
		}
		all.Wait()
	})
}

// TestOverloadUsesAllConnections: with one spare connection, transfers would run almost one at a
// time. Transactions with an unused name then end the reservations. The clock is simulated.
func TestOverloadUsesAllConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pools := []*small{newSmall("a", 10), newSmall("b", 10)}
		c := client.New(nobody{}, client.Uses("a", "b"), client.Timeout(time.Hour))
		var phases [2]sync.WaitGroup
		for i := range 800 {
			order := []*small{pools[i%2], pools[1-i%2]}[:2-i/400]
			phases[i/400].Go(func() {
				if err := c.InTx(t.Context(), useInOrder(time.Second, order...)); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		// Ten transfers at a time need 80 s. Nineteen of the others at a time need 21 s.
		for i, limit := range []time.Duration{90 * time.Second, 30 * time.Second} {
			start := time.Now()
			if phases[i].Wait(); time.Since(start) > limit {
				t.Errorf("phase %d took %v, want at most %v", i, time.Since(start), limit)
			}
		}
	})
}
