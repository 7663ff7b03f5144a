package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
)

// workload is clients who use a line.
type workload struct {
	line      Line
	clients   int
	databases int
	accounts  int
	mode      Mode
	// seed makes the accounts and amounts of every client.
	seed [2]uint64
}

// loadStats is what clients have seen.
type loadStats struct {
	// latencies has one element for each transfer that was made.
	latencies []time.Duration
	// aborted counts attempts that were repeated.
	aborted int64
	// unstarted counts transfers that were due, but not begun when the open loop gave up.
	unstarted int64
	phaseSums [numPhases]time.Duration
	elapsed   time.Duration
	// cpuBefore is the processor time that had been used when it began.
	cpuBefore Cost
}

func (t *loadStats) add(o loadStats) {
	t.latencies = append(t.latencies, o.latencies...)
	t.aborted += o.aborted
	t.unstarted += o.unstarted
	for p := range t.phaseSums {
		t.phaseSums[p] += o.phaseSums[p]
	}
}

// perSecond is the throughput.
func (t *loadStats) perSecond() float64 {
	return float64(len(t.latencies)) / t.elapsed.Seconds()
}

// averagePhases are the averages over all transfers.
func (t *loadStats) averagePhases() Phases {
	var avg Phases
	for p, sum := range t.phaseSums {
		avg[p] = millis(sum) / float64(max(1, len(t.latencies)))
	}
	return avg
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// runClosedLoop lets every client make transfers one after the other for d, at least one each.
func (l workload) runClosedLoop(ctx context.Context, d time.Duration) (loadStats, error) {
	start := time.Now()
	return l.runClients(ctx, func(ctx context.Context, c *loadClient) error {
		for {
			if err := c.runTransfer(ctx, time.Now()); err != nil {
				return err
			}
			if ctx.Err() != nil || time.Since(start) >= d {
				return nil
			}
		}
	})
}

// maxOverrunFactor is how many durations an open loop takes at most before it gives up on transfers
// that are due and not begun.
const maxOverrunFactor = 3

// runOpenLoop makes transfers that are due at a constant rate for d, and returns when all of them
// are made. As long as a client is free a transfer begins when it is due; otherwise it waits for
// one, and the waiting counts.
func (l workload) runOpenLoop(
	ctx context.Context, d time.Duration, perSecond float64,
) (loadStats, error) {
	start := time.Now()
	var next, unstarted atomic.Int64
	all, err := l.runClients(ctx, func(ctx context.Context, c *loadClient) error {
		for ctx.Err() == nil {
			due, more := dueTime(next.Add(1)-1, perSecond, d)
			if !more {
				return nil
			}
			if time.Since(start) > maxOverrunFactor*d {
				unstarted.Add(1)
				continue
			}
			if !pause.For(ctx, time.Until(start.Add(due))) {
				return nil
			}
			if err := c.runTransfer(ctx, start.Add(due)); err != nil {
				return err
			}
		}
		return nil
	})
	all.unstarted = unstarted.Load()
	return all, err
}

// dueTime is when the i-th transfer is due, counted from the start, and whether it still belongs
// to the measurement. The first is due at once.
func dueTime(i int64, perSecond float64, d time.Duration) (due time.Duration, more bool) {
	due = time.Duration(float64(i) / perSecond * float64(time.Second))
	return due, due < d
}

// runClients runs all clients and adds up what they have seen. The first error ends all of them.
// They do not stop in the middle of a transfer: what is half done would have to be cleared away.
func (l workload) runClients(
	ctx context.Context, work func(context.Context, *loadClient) error,
) (loadStats, error) {
	parent := ctx
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	tellers := make([]*loadClient, l.clients)
	start := time.Now()
	var wg sync.WaitGroup
	for i := range tellers {
		tellers[i] = &loadClient{workload: l, number: i,
			random: rand.New(rand.NewPCG(l.seed[0], l.seed[1]+uint64(i)))}
		wg.Go(func() {
			if err := work(ctx, tellers[i]); err != nil {
				cancel(err)
			}
		})
	}
	wg.Wait()
	all := loadStats{elapsed: time.Since(start)}
	for _, c := range tellers {
		all.add(c.stats)
	}
	if parent.Err() != nil {
		return all, context.Cause(parent)
	}
	return all, context.Cause(ctx)
}

type loadClient struct {
	workload
	number int
	random *rand.Rand
	zipf   *rand.Zipf
	watch  stopwatch
	stats  loadStats
}

// Bounds of one transfer.
const (
	maxAttempts     = 100
	transferTimeout = 30 * time.Second
	// pauseAfterAbort keeps clients from fighting over what they have not got.
	pauseAfterAbort = 2 * time.Millisecond
)

// runTransfer makes one transfer, which was due at a moment, in as many attempts as it takes.
func (c *loadClient) runTransfer(ctx context.Context, due time.Time) error {
	whole, cancel := context.WithTimeout(context.WithoutCancel(ctx), transferTimeout)
	defer cancel()
	t := c.randomTransfer()
	for range maxAttempts {
		c.watch.reset(time.Now())
		err := c.line.Transfer(withStopwatch(whole, &c.watch), c.number, t)
		if err == nil {
			c.watch.addPhaseTimes(time.Since(c.watch.start), &c.stats.phaseSums)
			c.stats.latencies = append(c.stats.latencies, time.Since(due))
			return nil
		}
		if !isRetryable(err) {
			return fmt.Errorf("bench: a transfer failed: %w", err)
		}
		c.stats.aborted++
		if !pause.For(whole, time.Duration(1+c.random.Int64N(int64(pauseAfterAbort)))) {
			return context.Cause(whole)
		}
	}
	return fmt.Errorf("bench: a transfer was aborted %d times in a row", maxAttempts)
}

func (c *loadClient) randomTransfer() Transfer {
	t := Transfer{Amount: 1 + c.random.Int64N(100), Accounts: make([]int, c.databases),
		IsContended: c.mode.isContended()}
	if c.mode == Zipf && c.zipf == nil {
		c.zipf = rand.NewZipf(c.random, 1.1, 1, uint64(c.accounts-1))
	}
	for i := range t.Accounts {
		switch {
		case c.mode == Zipf:
			t.Accounts[i] = int(c.zipf.Uint64())
		case c.mode != Hot || i > 0:
			t.Accounts[i] = c.random.IntN(c.accounts)
		}
	}
	return t
}
