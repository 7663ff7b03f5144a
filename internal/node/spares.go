package node

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/base/pause"
)

const (
	// roleInterval is how late spare connections follow a change of the process's role.
	roleInterval = 250 * time.Millisecond
	// spareInterval is the time between two checks of spare connections, and the timeout of a
	// check. After failures the time doubles, up to maxBackoff.
	spareInterval = 5 * time.Second
)

// spareHolder is an adapter that can keep connections for a takeover at a full server.
type spareHolder interface {
	// OpenSpares replaces the spare connections that are missing or broken.
	OpenSpares(ctx context.Context) error
	// CloseSpares closes the spare connections that a takeover has not used.
	CloseSpares()
}

// spareKeeper keeps spare connections from the nomination of a standby until it has listed the
// resource as the owner. From then on the adapter keeps the connections that it needs.
type spareKeeper struct {
	loop Loop
	// owned is the coordinator of this process, or nil at a standby.
	owned atomic.Pointer[coordinator.Coordinator]
}

// start runs one goroutine for each resource, so a silent database delays neither the other
// databases nor a takeover. stop closes the spare connections.
func (k *spareKeeper) start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for _, r := range k.loop.Config.Resources {
		if holder, ok := r.Manager.(spareHolder); ok {
			running.Go(func() { k.keepSpares(ctx, r.Name, holder) })
		}
	}
	return func() {
		cancel()
		running.Wait()
	}
}

func (k *spareKeeper) keepSpares(ctx context.Context, name string, holder spareHolder) {
	defer holder.CloseSpares()
	var nextCheck time.Time // It is zero while the spares are closed.
	for interval := spareInterval; pause.For(ctx, roleInterval); {
		c := k.owned.Load()
		isWanted := c == nil && (k.loop.IsNominated == nil || k.loop.IsNominated())
		switch {
		case isWanted && time.Now().After(nextCheck):
			interval = k.openSpares(ctx, name, holder, interval)
			nextCheck = time.Now().Add(Jitter(interval))
		case !isWanted && !nextCheck.IsZero() && (c == nil || !awaitsListing(ctx, c, name)):
			holder.CloseSpares()
			nextCheck = time.Time{}
		}
	}
}

// openSpares returns the next interval, and logs the first of consecutive failures.
func (k *spareKeeper) openSpares(
	ctx context.Context, name string, holder spareHolder, interval time.Duration,
) time.Duration {
	limited, cancel := context.WithTimeout(ctx, spareInterval)
	defer cancel()
	err := holder.OpenSpares(limited)
	if err == nil {
		return spareInterval
	}
	if interval == spareInterval && ctx.Err() == nil {
		k.loop.Logger.Warn("this standby has no spare connections to a resource; trying again",
			"resource", name, "err", err)
	}
	return min(2*interval, maxBackoff)
}

// awaitsListing reports whether c has yet to list the resource. That includes a coordinator that
// has stopped, because its process becomes a standby again.
func awaitsListing(ctx context.Context, c *coordinator.Coordinator, name string) bool {
	all, err := c.Resources(ctx)
	return err != nil || slices.ContainsFunc(all, func(r coordinator.ResourceStatus) bool {
		return r.Name == name && !r.Up
	})
}
