package gaveltest

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/kv"
	"github.com/gavel-tx/gavel/txn"
)

// TestKilledCoordinatorReachesNothing: Restart takes the disk as it is, and the old coordinator
// notices a moment later. What it did at a resource meanwhile would follow from records that are
// lost.
func TestKilledCoordinatorReachesNothing(t *testing.T) {
	killed := new(atomic.Bool)
	killed.Store(true)
	// Without a store below, whatever arrives panics.
	r := &faultyResource{Resource: (*kv.Store)(nil), faults: &faults{}, killed: killed}
	ctx, f, b := t.Context(), txn.Fence{}, []participant.Branch{{}}
	_, prepare := r.Prepare(ctx, f, b)
	_, commit := r.Commit(ctx, f, b)
	_, rollback := r.Rollback(ctx, f, b)
	_, onePhase := r.CommitOnePhase(ctx, f, b)
	_, decide := r.Decide(ctx, f, b)
	for i, err := range []error{prepare, commit, rollback, onePhase, decide,
		r.RemoveMarkers(ctx, f, nil)} {
		if !errors.Is(err, errKilled) {
			t.Errorf("call %d: %v", i, err)
		}
	}
}
