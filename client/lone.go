package client

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/client/internal/xa"
	"github.com/gavel-tx/gavel/txn"
)

// A MySQL branch needs its name before its first statement, because an ordinary transaction cannot
// become an XA branch. So even a lone branch is registered. If it may commit alone, it begins as:
//
//	the coordinator responds in time     an XA branch, which further resources can join
//	it does not, or refuses for now      an ordinary transaction; further resources fail retryably
//	it has just been silent              the same, without a wait; a probe runs in the background
const (
	// nameWait is how long a lone branch waits for the coordinator.
	nameWait = time.Second
	// silencePeriod is how long an unanswered request spares other transactions that wait.
	silencePeriod = 5 * time.Second
)

// commitQueuer is a Decider for which a call costs a round trip.
type commitQueuer interface {
	// QueueCommit reports whether it has accepted r, which it sends without waiting.
	QueueCommit(r txn.CommitRequest) bool
}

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
	if silence.isRecent() && t.fallBack() {
		t.client.probeCoordinator(ctx, resource)
		return true, nil
	}
	if err := t.registerLoneBranch(); err != nil {
		return false, err
	}
	waitCtx, cancel := context.WithTimeout(ctx, min(nameWait, t.settings.effectiveTimeout()/2))
	defer cancel()
	_, err := t.registrar.wait(waitCtx)
	if err == nil {
		silence.lastAt.Store(nil)
	}
	if err == nil || ctx.Err() != nil || isFinalRefusal(err) || !t.fallBack() {
		return false, nil // awaitEnlisted returns the response.
	}
	if txn.ReasonOf(err) == "" {
		silence.record(ctx, err)
	}
	return true, nil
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

// coordinatorSilence remembers the last request for a name that had no response.
type coordinatorSilence struct {
	lastAt    atomic.Pointer[time.Time]
	isProbing atomic.Bool
}

func (s *coordinatorSilence) isRecent() bool {
	at := s.lastAt.Load()
	return at != nil && time.Since(*at) < silencePeriod
}

func (s *coordinatorSilence) record(ctx context.Context, err error) {
	if s.lastAt.Swap(new(time.Now())) == nil {
		slog.Default().WarnContext(ctx, "gavel: the coordinator does not respond; transactions "+
			"that begin at MySQL or MariaDB are limited to one database", "error", err)
	}
}

// probeCoordinator runs an empty transaction in the background, unless a probe is running. The
// goroutine ends within nameWait.
func (c *Client) probeCoordinator(ctx context.Context, resource string) {
	if c.silence.isProbing.Swap(true) {
		return
	}
	go func() {
		defer c.silence.isProbing.Store(false)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), nameWait)
		defer cancel()
		begun, err := c.decider.Begin(ctx, txn.BeginRequest{Resources: []string{resource}})
		if err != nil && !isFinalRefusal(err) {
			c.silence.record(ctx, err)
			return
		}
		c.silence.lastAt.Store(nil)
		if err == nil {
			// If this call fails, the empty transaction expires.
			_, _ = c.decider.Commit(ctx, newUnanimousCommit(begun, txn.VoteReadOnly, ""))
		}
	}()
}
