package branches_test

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/client"
)

// burst is a load on two pools of ten connections, in simulated time. All callers name both pools.
type burst struct {
	callers int
	// backlog is the number of first callers that all start at the same pool.
	backlog int
	// step is the least time of the work at one database.
	step time.Duration
	// singles is the percentage of callers that use only one database.
	singles int
	// rows is the number of contended rows.
	rows int
	// isWarm: the client has already run one transfer in each direction.
	isWarm bool
}

// run returns the number of failures, and the longest wait for a first connection.
func (b burst) run(t *testing.T, seed uint64) (failures int, longest time.Duration) {
	random := rand.New(rand.NewPCG(seed, 0))
	pools := []*small{newSmall("a", 10), newSmall("b", 10)}
	c := client.New(enlistsAll{}, client.Uses("a", "b"), client.Timeout(30*time.Second))
	for i := 0; i < 2 && b.isWarm; i++ {
		if err := c.InTx(t.Context(), useInOrder(0, pools[i], pools[1-i])); err != nil {
			t.Error(err)
		}
	}
	rows := make([]*small, b.rows)
	for i := range rows {
		rows[i] = newSmall("row", 1)
	}
	var all sync.WaitGroup
	var mu sync.Mutex
	for n := range b.callers {
		from := n % 2
		if n < b.backlog {
			from = 0
		}
		order := []*small{pools[from], pools[1-from]}
		if random.IntN(100) < b.singles {
			order = order[:1]
		}
		// Only database a has contended rows, so rows alone cannot deadlock.
		rowAt := map[*small]*small{}
		if b.rows > 0 {
			rowAt[pools[0]] = rows[random.IntN(b.rows)]
		}
		step := b.step + time.Duration(random.Int64N(int64(b.step)))
		all.Go(func() {
			wait, err := runCaller(t.Context(), c, order, rowAt, step)
			mu.Lock()
			defer mu.Unlock()
			if longest = max(longest, wait); err != nil {
				failures++
			}
		})
		time.Sleep(time.Microsecond)
	}
	all.Wait()
	return failures, longest
}

// runCaller returns the wait for the first connection.
func runCaller(
	ctx context.Context, c *client.Client, order []*small, rowAt map[*small]*small,
	step time.Duration,
) (wait time.Duration, err error) {
	start := time.Now()
	err = c.InTx(ctx, func(ctx context.Context) error {
		for i, s := range order {
			if err := s.use(ctx); err != nil {
				return err
			}
			if i == 0 {
				wait = time.Since(start)
			}
			if row := rowAt[s]; row != nil {
				lock, err := row.pool().Get(ctx)
				if err != nil {
					return err
				}
				defer lock.Finish(ctx, true)
			}
			time.Sleep(step)
		}
		return nil
	})
	return wait, err
}

const fastStep, slowStep = 5 * time.Millisecond, 2 * time.Second

// burstCase is a load. Without maxWait it is a documented limit, which is only measured.
type burstCase struct {
	burst
	maxWait time.Duration
}

// TestBursts also logs the failures and the longest wait of each load.
func TestBursts(t *testing.T) {
	runBursts(t, []burstCase{
		{burst{callers: 40, step: fastStep, rows: 3}, time.Second},
		{burst{callers: 40, step: fastStep, rows: 20}, time.Second},
		{burst{callers: 100, step: 10 * fastStep, rows: 3, backlog: 60}, 5 * slowStep},
		{burst{callers: 20, step: slowStep, isWarm: true}, 10 * slowStep},
		{burst{callers: 400, step: fastStep, rows: 3, singles: 50}, slowStep},
		{burst{callers: 20, step: 5 * slowStep, singles: 100}, time.Second},
		{burst{callers: 18, step: 5 * slowStep, singles: 100, isWarm: true}, time.Second},
	})
}

func runBursts(t *testing.T, cases []burstCase) {
	for _, tc := range cases {
		var bursts, failures int
		var longest time.Duration
		for seed := range uint64(20) {
			synctest.Test(t, func(t *testing.T) {
				n, wait := tc.run(t, seed)
				bursts, failures, longest = bursts+min(n, 1), failures+n, max(longest, wait)
			})
		}
		report := t.Logf
		if tc.maxWait > 0 && (failures > 0 || longest > tc.maxWait) {
			report = t.Errorf
		}
		report("%+v: %d failures in %d of 20 bursts, longest wait %v", tc.burst, failures, bursts,
			longest)
	}
}
