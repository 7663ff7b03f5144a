package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gavel-tx/gavel/benchmarks/internal/section"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/lab/bench"
)

// slowTakeover is the time in seconds above which the server logs are printed.
const slowTakeover = 3

var errStuck = errors.New("a client has committed nothing for a minute")

// cluster is a group of processes that share a log.
type cluster interface {
	findOwner(context.Context) (member, pid int, err error)
	restartMember(ctx context.Context, member int) error
	listClients() []clusterClient
}

type clusterClient struct {
	// member is the process that the client runs in, or -1 for this process.
	member int
	load   bench.Load
	// serverLog returns the end of the member's server log. It may be nil.
	serverLog func() string
}

func (b *benchmark) measureKillsAndSilences(ctx context.Context, c cluster) error {
	err := b.measureTakeovers(ctx, c, "kill -9 of the log's owner", b.kills, syscall.SIGKILL)
	if err != nil {
		return err
	}
	return b.measureTakeovers(ctx, c, "the log's owner hangs (SIGSTOP)", b.silences,
		syscall.SIGSTOP)
}

func (b *benchmark) measureTakeovers(
	ctx context.Context, c cluster, title string, times int, sig syscall.Signal,
) error {
	var first, last []float64
	for range times {
		took, err := timeTakeover(ctx, c, sig)
		if err != nil {
			return err
		}
		first, last = append(first, slices.Min(took)), append(last, slices.Max(took))
	}
	if times > 0 {
		b.AddRow(title+" until the next commit", section.FormatSpread(first, 2, "s"),
			fmt.Sprintf("%d times; until every client has committed %.2f s, at most %.2f s", times,
				median(last), slices.Max(last)))
	}
	return b.Audit(ctx)
}

// timeTakeover signals the owner under load, and then restarts its process. It returns the seconds
// until each surviving client has committed a transfer that began after the signal.
func timeTakeover(ctx context.Context, c cluster, sig syscall.Signal) ([]float64, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, time.Minute, errStuck)
	var warmingUp, running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	var signalled atomic.Pointer[time.Time]
	all := c.listClients()
	commits := make([]chan time.Duration, len(all))
	for i, one := range all {
		commits[i] = make(chan time.Duration, 1)
		warmingUp.Add(1)
		running.Go(func() { commits[i] <- one.runUntilRecovered(ctx, &signalled, warmingUp.Done) })
	}
	warmingUp.Wait()
	owner, pid, err := c.findOwner(ctx)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	if err := syscall.Kill(pid, sig); err != nil {
		return nil, err
	}
	signalled.Store(&now)
	var took []float64
	for i, one := range all {
		if one.member != owner {
			took = append(took, (<-commits[i]).Seconds())
		}
	}
	for _, one := range all[:members] {
		if slices.Min(took) > slowTakeover && one.serverLog != nil {
			fmt.Fprintf(os.Stderr, "slow takeover after %v:\n%s\n", now, one.serverLog())
		}
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return took, c.restartMember(ctx, owner)
}

// runUntilRecovered makes transfers, and calls onWarm once, after the first commit or when ctx
// ends. It returns the time from the signal to the commit of the first transfer that began later.
func (c clusterClient) runUntilRecovered(
	ctx context.Context, signalled *atomic.Pointer[time.Time], onWarm func(),
) time.Duration {
	onWarm = sync.OnceFunc(onWarm)
	defer onWarm()
	for ctx.Err() == nil {
		since := signalled.Load()
		// A load of no duration is one transfer. Failures are expected during a takeover.
		if _, err := c.load(ctx, 1, 0); err != nil {
			pause.For(ctx, 5*time.Millisecond)
		} else if onWarm(); since != nil {
			return time.Since(*since)
		}
	}
	return 0
}
