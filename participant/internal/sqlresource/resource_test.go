package sqlresource

import (
	"errors"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

func TestMain(m *testing.M) { testmain.Run(m) }

// fakeSession is a connection that leads nowhere.
type fakeSession struct{}

func (*fakeSession) Lost(error) bool          { return false }
func (*fakeSession) Idle() bool               { return true }
func (*fakeSession) Discard() <-chan struct{} { return nil }

func TestSplit(t *testing.T) {
	for _, c := range []struct {
		todo, n int
		want    []int
	}{
		{1, 4, []int{1}}, {2, 4, []int{2}}, {5, 4, []int{2, 2, 1}}, {16, 4, []int{4, 4, 4, 4}},
		{17, 4, []int{5, 5, 5, 2}}, {256, 1, []int{256}}, {9, 64, []int{2, 2, 2, 2, 1}},
	} {
		todo := make([]int, c.todo)
		for i := range todo {
			todo[i] = i
		}
		var sizes, all []int
		for _, chunk := range splitIntoChunks(todo, c.n, 2) {
			sizes, all = append(sizes, len(chunk)), append(all, chunk...)
		}
		if !slices.Equal(sizes, c.want) || !slices.Equal(all, todo) {
			t.Errorf("split(%d, %d) has sizes %v, want %v", c.todo, c.n, sizes, c.want)
		}
	}
}

// A call of an old epoch may have passed the fences just before a newer epoch's call took the
// right. It must not give that right up and take it for itself.
func TestOldEpochDoesNotTakeTheRightBack(t *testing.T) {
	const log txn.LogID = 5
	r := &resolverLocks[*fakeSession]{
		held:      map[txn.LogID]*Right[*fakeSession]{log: {Log: log, Epoch: 3}},
		acquiring: map[txn.LogID]chan struct{}{}}
	_, err := r.getOrAcquire(t.Context(), txn.Fence{Log: log, Epoch: 2})
	if !errors.Is(err, participant.ErrFenced) || r.held[log] == nil {
		t.Errorf("%v, held %v", err, r.held[log])
	}
}
