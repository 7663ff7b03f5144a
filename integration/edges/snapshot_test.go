package edges

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txn"
)

// paused makes a coordinator do nothing between requests, like a process that is stopped.
func paused(cfg *coordinator.Config) { cfg.SweepEvery = time.Hour }

// unconfirmed hides Confirm, as a sidecar of an older version does.
func unconfirmed(cfg *coordinator.Config) {
	type resource interface {
		participant.Resource
		participant.Describer
		participant.Delegate
		participant.Greeter
	}
	for i, r := range cfg.Resources {
		cfg.Resources[i].Manager = struct{ resource }{r.Manager.(resource)}
	}
}

// TestOriginalAcknowledgesNothingAfterItsSnapshotHasStarted sends a transfer to a coordinator that
// has not noticed its successor.
func TestOriginalAcknowledgesNothingAfterItsSnapshotHasStarted(t *testing.T) {
	for name, opts := range map[string][]client.Option{
		"applied":  nil,
		"parallel": {client.Ack(txn.AckDecided)},
		"classic":  {client.Ack(txn.AckDecided), client.Plan(txn.PlanClassic)},
		"delegate": {client.Ack(txn.AckDecided), client.Delegate("a")},
	} {
		t.Run(name, func(t *testing.T) {
			a, b, both := twoBanks(t)
			v := newVolume(t)
			original := start(t, v, both, paused)
			must(t, original.transfer(t.Context(), a, b))
			copied := start(t, v.snapshot(), both)

			err := original.transfer(t.Context(), a, b, opts...)
			if err == nil {
				t.Error("the original has acknowledged a transfer")
			}
			if !errors.Is(original.Err(), participant.ErrFenced) {
				t.Errorf("the original goes on, with %v", original.Err())
			}
			testmain.Await(t, "nothing is prepared", func() bool {
				return a.prepared(t)+b.prepared(t) == 0
			})
			must(t, copied.transfer(t.Context(), a, b))
			if x, y := a.balance(t), b.balance(t); x != 998 || y != 1002 {
				t.Errorf("the balances are %d and %d after two transfers", x, y)
			}
		})
	}
}

// TestWitnessRemembersASuccessorThatHasEnded: the databases do not.
func TestWitnessRemembersASuccessorThatHasEnded(t *testing.T) {
	a, b, both := twoBanks(t)
	v, file := newVolume(t), witness.In(t.TempDir())
	original := start(t, v, both, paused, func(cfg *coordinator.Config) {
		cfg.Witness = &pausedWitness{File: file}
	})
	start(t, v.snapshot(), both, func(cfg *coordinator.Config) { cfg.Witness = file }).kill()
	a.awaitGone(t, v.log)
	b.awaitGone(t, v.log)
	if original.transfer(t.Context(), a, b, client.Delegate("a")) == nil {
		t.Error("the original has acknowledged a transfer")
	}
	if !errors.Is(original.Err(), participant.ErrFenced) {
		t.Errorf("the original goes on, with %v", original.Err())
	}
}

// pausedWitness drops the calls of the ticker, which have a later position than the first call.
type pausedWitness struct {
	*witness.File
	first atomic.Uint64
}

func (w *pausedWitness) Hello(ctx context.Context, f txn.Fence) error {
	if w.first.CompareAndSwap(0, f.LSN); f.LSN > w.first.Load() {
		return nil
	}
	return w.File.Hello(ctx, f)
}

func TestIdleOriginalStops(t *testing.T) {
	_, _, both := twoBanks(t)
	v := newVolume(t)
	original := start(t, v, both)
	start(t, v.snapshot(), both)
	testmain.Await(t, "the original has stopped", func() bool {
		return errors.Is(original.Err(), participant.ErrFenced)
	})
}

// TestMarkerStopsARollback: the original commits at its delegate, and the copy has no record.
func TestMarkerStopsARollback(t *testing.T) {
	a, b, both := twoBanks(t)
	v := newVolume(t)
	original := start(t, v, both, paused, unconfirmed)
	must(t, original.transfer(t.Context(), a, b))
	snapshot := v.snapshot()
	// This one lists only when it starts.
	successor := start(t, snapshot, both, paused)
	// The original may learn that it is deposed before it answers.
	_ = original.transfer(t.Context(), a, b, client.Delegate("a"), client.Ack(txn.AckDecided))
	testmain.Await(t, "the original has stopped", func() bool { return original.Err() != nil })
	original.kill()
	if x, prepared := a.balance(t), b.prepared(t); x != 998 || prepared != 1 {
		t.Fatalf("a has %d and b %d prepared branches, want a committed delegate", x, prepared)
	}
	successor.kill()

	copied := start(t, snapshot, both)
	testmain.Await(t, "the branch is judged", func() bool {
		return b.prepared(t) == 0 || strings.Contains(copied.lines.String(), "never handed it out")
	})
	if b.prepared(t) == 0 {
		t.Fatalf("the transfer is split: %d and %d", a.balance(t), b.balance(t))
	}
	var gid string
	must(t, b.pool.QueryRow(t.Context(), "SELECT gid FROM pg_prepared_xacts WHERE database = $1",
		b.database).Scan(&gid))
	name, err := txn.ParseName(gid)
	must(t, err)
	if r, err := copied.Outcome(t.Context(), name.ID()); txn.ReasonOf(err) != txn.ReasonRegression {
		t.Errorf("the outcome is %v, %v", r.Outcome, err)
	}

	order := txn.ResolveRequest{ID: name.ID(), Commit: true, DryRun: true}
	plan, err := copied.Resolve(t.Context(), order)
	must(t, err)
	order.DryRun, order.ETag, order.Reason = false, plan.ETag, "its marker says so"
	_, err = copied.Resolve(t.Context(), order)
	must(t, err)
	testmain.Await(t, "the transfer is whole", func() bool { return b.balance(t) == 1002 })
}
