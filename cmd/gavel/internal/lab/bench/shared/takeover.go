package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/apphost"
)

// clientsOfReplica is how many clients each replica has while an owner is stopped.
const clientsOfReplica = 3

// slowTakeover is the time in seconds from which the server logs are printed.
const slowTakeover = 3

// measureTakeovers has the owners among replicas killed, and has them fall silent.
func (r *rig) measureTakeovers(ctx context.Context) (rows []row, _ error) {
	a, err := r.startApps(ctx, "takeovers", false, members)
	if err != nil {
		return nil, err
	}
	defer a.kill()
	for _, way := range []struct {
		title  string
		times  int
		signal syscall.Signal
	}{
		{"kill -9 of the owner until the next commit", r.kills, syscall.SIGKILL},
		{"the owner falls silent (SIGSTOP) until the next commit", r.silences, syscall.SIGSTOP},
	} {
		var first, last []float64
		for range way.times {
			took, err := a.timeTakeover(ctx, way.signal)
			if err != nil {
				return nil, err
			}
			first, last = append(first, slices.Min(took)), append(last, slices.Max(took))
		}
		if way.times > 0 {
			rows = append(rows, row{title: way.title, result: formatSpread(first, "s"),
				details: fmt.Sprintf("%d times; until both other replicas have committed %.2f s, "+
					"at most %.2f s", way.times, median(last), slices.Max(last))})
		}
	}
	return rows, nil
}

// timeTakeover signals the owner under load, and returns the seconds until each other replica has
// committed a transfer that began later. Then it replaces the process of the old owner.
func (a *apps) timeTakeover(ctx context.Context, signal syscall.Signal) ([]float64, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, waitTimeout, errStuck)
	var loads sync.WaitGroup
	defer loads.Wait()
	defer cancel()
	for _, p := range a.all {
		loads.Go(func() {
			// It ends with ctx, or with the process.
			_, _ = apphost.Call[int64](ctx, p, "load",
				load{Clients: clientsOfReplica, Duration: waitTimeout, MayFail: true})
		})
	}
	if _, err := timeCommits(ctx, a.all, time.Now()); err != nil {
		return nil, err
	}
	i, err := apphost.AwaitOwner(ctx, a.all)
	if err != nil {
		return nil, err
	}
	owner, began := a.all[i], time.Now()
	if err := syscall.Kill(owner.PID(), signal); err != nil {
		return nil, err
	}
	took, err := timeCommits(ctx, slices.Concat(a.all[:i], a.all[i+1:]), began)
	if err != nil {
		return nil, err
	}
	if slices.Min(took) > slowTakeover {
		fmt.Fprintf(os.Stderr, "the takeover after %s was slow:\n", began.Format(time.RFC3339Nano))
		for _, p := range a.all {
			fmt.Fprintf(os.Stderr, "%s:\n%s\n", p.LogFile, p.Tail())
		}
	}
	owner.Kill()
	next, err := apphost.Start(ctx, a.config, owner.LogFile)
	if err != nil {
		return nil, err
	}
	a.all[i] = next
	return took, nil
}

// timeCommits has each process commit a transfer, and returns the seconds since began.
func timeCommits(ctx context.Context, all []*apphost.Process, began time.Time) ([]float64, error) {
	took, errs := make([]float64, len(all)), make([]error, len(all))
	var calls sync.WaitGroup
	for i, p := range all {
		calls.Go(func() {
			_, errs[i] = apphost.Call[any](ctx, p, "commit", nil)
			took[i] = time.Since(began).Seconds()
		})
	}
	calls.Wait()
	return took, errors.Join(errs...)
}
