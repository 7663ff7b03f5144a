package client

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/client/internal/xa"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/txn"
)

// A MySQL branch needs its name before its first statement, because an ordinary transaction cannot
// become an XA branch. So even a lone branch is registered. If it may commit alone, it begins as:
//
//	the coordinator responds in time     an XA branch, which further resources can join
//	it refuses the resource              an error, so draining a resource stops new work there
//	it does not, or refuses for now      an ordinary transaction; further resources fail retryably
//	it has just been silent              the same, without a wait; a probe runs in the background
const (
	// nameWait is how long a lone branch waits for the coordinator.
	nameWait = time.Second
	// probePeriod is how long the probes continue after the last ordinary transaction.
	probePeriod = 5 * time.Second
	probePause  = 100 * time.Millisecond
)

// enlistEarly implements xa.EnlistFunc.
func (t *transaction) enlistEarly(
	ctx context.Context, resource string, mayCommitAlone bool,
) (g xa.Grant, err error) {
	t.registrar.clearDelegate()
	if mayCommitAlone {
		g.IsOrdinary, err = t.registerOrFallBack(ctx, resource)
	} else {
		err = t.requireCoordinator()
	}
	if err == nil && !g.IsOrdinary {
		g.Enlisted, err = t.awaitEnlisted(ctx, resource)
	}
	g.ID, g.Timeout = t.registrar.txID(), t.remainingTime()
	return g, err
}

func (t *transaction) awaitEnlisted(ctx context.Context, resource string) (txn.Enlisted, error) {
	begun, err := t.registrar.wait(ctx)
	if err != nil {
		return txn.Enlisted{}, err
	}
	for _, b := range begun.Branches {
		if b.Resource == resource {
			return b, nil
		}
	}
	return txn.Enlisted{}, fmt.Errorf("client: the transaction has no branch at %.80q", resource)
}

// remainingTime returns how long the transaction can still commit. It is positive.
func (t *transaction) remainingTime() time.Duration {
	if deadline := t.registrar.deadline(); !deadline.IsZero() {
		return max(time.Until(deadline), 1)
	}
	return max(t.settings.effectiveTimeout(), 1)
}

// registerOrFallBack registers the transaction, or reports that it is an ordinary transaction.
func (t *transaction) registerOrFallBack(ctx context.Context, resource string) (bool, error) {
	silence := &t.client.silence
	if silence.isProbing.Load() && t.fallBack() {
		silence.lastFallback.Store(new(time.Now()))
		return true, nil
	}
	if err := t.registerLoneBranch(); err != nil {
		return false, err
	}
	waitCtx, cancel := context.WithTimeout(ctx, min(nameWait, t.settings.effectiveTimeout()/2))
	defer cancel()
	_, err := t.registrar.wait(waitCtx)
	if !allowsFallback(err) || ctx.Err() != nil || !t.fallBack() {
		return false, nil // awaitEnlisted returns the response.
	}
	if txn.ReasonOf(err) == "" {
		t.client.startProbes(context.WithoutCancel(ctx), resource, err)
	}
	return true, nil
}

// allowsFallback reports whether the error of a Begin means that the coordinator is unavailable.
func allowsFallback(err error) bool {
	return err != nil && !isFinalRefusal(err) && txn.ReasonOf(err) != txn.ReasonNotReady
}

func (t *transaction) registerLoneBranch() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.ended {
		return ErrFinished
	}
	t.registerResources()
	return nil
}

// fallBack gives the coordinator up. It returns false if the transaction is known to need it.
func (t *transaction) fallBack() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.settings
	if t.mu.ended || t.mu.needsCoordinator || len(t.mu.entries) > 1 || len(s.uses) > 1 ||
		s.global.level != "" || s.awaitsCoordinator {
		return false
	}
	t.mu.registered, t.mu.isOrdinary = false, true
	t.registrar.abandon(xa.ErrOrdinary)
	return true
}

// isLone reports whether the transaction has used only one resource.
func (t *transaction) isLone() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.mu.entries) == 1
}

// coordinatorSilence lasts from a request for a name that had no response until the probes end.
type coordinatorSilence struct {
	isProbing    atomic.Bool
	lastFallback atomic.Pointer[time.Time]
}

// startProbes probes in the background until the coordinator is back, or probePeriod has passed.
func (c *Client) startProbes(ctx context.Context, resource string, cause error) {
	s := &c.silence
	if s.lastFallback.Store(new(time.Now())); s.isProbing.Swap(true) {
		return
	}
	slog.Default().WarnContext(ctx, "gavel: the coordinator does not respond; transactions that "+
		"begin at MySQL or MariaDB are limited to one database", "error", cause)
	go func() {
		defer s.isProbing.Store(false)
		for !c.probeCoordinator(ctx, resource) && time.Since(*s.lastFallback.Load()) < probePeriod {
			pause.For(ctx, probePause)
		}
	}()
}

// probeCoordinator runs an empty transaction, and reports whether the coordinator is available.
func (c *Client) probeCoordinator(ctx context.Context, resource string) bool {
	ctx, cancel := context.WithTimeout(ctx, nameWait)
	defer cancel()
	begun, err := c.decider.Begin(ctx, txn.BeginRequest{Resources: []string{resource}})
	if err == nil {
		// If this call fails, the empty transaction expires.
		_, _ = c.decider.Commit(ctx, newUnanimousCommit(begun, txn.VoteReadOnly, ""))
	}
	return !allowsFallback(err)
}
