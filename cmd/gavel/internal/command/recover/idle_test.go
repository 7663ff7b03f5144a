package recover

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// called is a participant that log 7 calls every so often, and has called when it was made.
type called struct {
	participant.Resource
	began, every time.Duration
}

var zero = time.Now()

func (c called) List(context.Context, txn.Fence) (participant.Listing, error) {
	idle := time.Since(zero) - c.began
	if c.every != 0 {
		idle %= c.every
	}
	return participant.Listing{Coordinators: []participant.Coordinator{
		{Log: 7, Epoch: 2, Idle: idle}, {Log: 8, Session: "connection 3"}}}, nil
}

// TestStoppedCoordinatorIsSilent: one that has just stopped has called a moment ago, like one that
// works. Only the next call tells them apart.
func TestStoppedCoordinatorIsSilent(t *testing.T) {
	for _, c := range []struct {
		every time.Duration
		works bool
	}{{time.Second, true}, {0, false}} {
		synctest.Test(t, func(t *testing.T) {
			r := []coordinator.Resource{{Name: "a", Manager: called{began: time.Since(zero),
				every: c.every}}}
			at, err := findActiveCoordinators(t.Context(), r, []txn.LogID{7})
			if err != nil || len(at) > 0 != c.works {
				t.Errorf("called every %v: %+v, %v", c.every, at, err)
			}
		})
	}
}
