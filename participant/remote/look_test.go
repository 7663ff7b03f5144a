package remote

import (
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

// TestLookLeavesNoTrace: a listing without a fence reaches the resource as it is, and the
// participant remembers no log for it.
func TestLookLeavesNoTrace(t *testing.T) {
	f := &fake{}
	c, s := over(t, f)
	for _, fence := range []txn.Fence{{}, at(1, 1)} {
		if _, err := c.List(t.Context(), fence); err != nil {
			t.Fatal(err)
		}
		if f.fences[len(f.fences)-1] != fence || len(s.fences.seen) != int(fence.Epoch) {
			t.Errorf("after a listing for %v: fences %v, remembered %v", fence, f.fences,
				s.fences.seen)
		}
	}
}
