package isolation

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

func TestMain(m *testing.M) { testmain.Run(m) }

func TestGateAdmitsInOrderOfArrival(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var g gate
		var inside [5]bool
		var leave [5]context.CancelFunc
		for i, c := range []struct {
			system      uint64
			isExclusive bool
		}{{1, false}, {1, true}, {1, false}, {1, true}, {2, true}} {
			ctx, cancel := context.WithCancel(t.Context())
			leave[i] = cancel
			go func() {
				end, err := g.enter(ctx, []txn.Identity{{System: c.system}}, c.isExclusive)
				if inside[i] = err == nil; inside[i] {
					<-ctx.Done()
					inside[i] = false
					end()
				}
			}()
			synctest.Wait()
		}
		// Caller 1 gives up while it waits.
		for _, step := range []struct {
			want    [5]bool
			leaving int
		}{{[5]bool{0: true, 4: true}, 1}, {[5]bool{0: true, 2: true, 4: true}, 2},
			{[5]bool{0: true, 4: true}, 0}, {[5]bool{3: true, 4: true}, 3}} {
			if inside != step.want {
				t.Errorf("inside %v, want %v", inside, step.want)
			}
			leave[step.leaving]()
			synctest.Wait()
		}
	})
}

func TestCallAfterSealGetsNextBatch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var q batcher[int, []int]
		var batches []*batch[int, []int]
		all, finish := &tasks{ctx: t.Context()}, make(chan struct{})
		for i := range 3 {
			batches = append(batches, q.add(all, "a", i, func(seal func() []int) ([]int, error) {
				inputs := seal()
				<-finish
				return inputs, nil
			}))
			synctest.Wait()
		}
		close(finish)
		for i, want := range [][]int{{0}, {1, 2}, {1, 2}} {
			if got, err := batches[i].awaitOutput(t.Context()); !slices.Equal(got, want) {
				t.Errorf("call %d ran in %v, want %v: %v", i, got, want, err)
			}
		}
		if all.wg.Wait(); len(q.newest)+q.waiting != 0 {
			t.Errorf("%d keys and %d calls are left", len(q.newest), q.waiting)
		}
	})
}
