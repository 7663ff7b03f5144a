package base_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/base/snapshotset"
	"github.com/gavel-tx/gavel/txn"
)

// alwaysBehind never accepts the snapshot of b.
type alwaysBehind struct{ holds []bool }

func (c *alwaysBehind) StartRead(_ context.Context, r txn.ReadStart) (string, error) {
	c.holds = append(c.holds, r.Hold)
	return "token", nil
}

func (*alwaysBehind) CheckRead(context.Context, txn.ReadCheck) ([]string, error) {
	return []string{"b"}, nil
}

func TestOpenReopensStaleSnapshotsAndGivesUp(t *testing.T) {
	t.Parallel()
	checker, opened := &alwaysBehind{}, [2]int{}
	s := snapshotset.Set{Checker: checker, AttemptsBeforeHold: 2}
	for i, name := range []string{"a", "b"} {
		open := func(context.Context) (txn.Snapshot, error) {
			opened[i]++
			return txn.Snapshot{}, nil
		}
		s.Members = append(s.Members, &snapshotset.Member{Resource: name, Open: open})
	}
	err := s.Open(t.Context())
	e, ok := errors.AsType[*snapshotset.StaleError](err)
	if !ok || !slices.Equal(e.Stale, []string{"b"}) {
		t.Errorf("error %v, want a stale snapshot of b", err)
	}
	wantHolds := []bool{false, true, true, true, true}
	if opened != [2]int{5, 6} || !slices.Equal(checker.holds, wantHolds) {
		t.Errorf("opened %v snapshots, with the holds %v", opened, checker.holds)
	}
}
