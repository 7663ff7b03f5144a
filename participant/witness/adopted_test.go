package witness_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/base/adoption"
	"github.com/gavel-tx/gavel/participant/witness"
)

func TestFinalFenceReachesLateAndRestoredWitnesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		up, late := newKind("agrees"), newKind("down")
		g := newGroup(t, witness.Config{}, up, late)
		wantFenceAt := func(d *database, what string) {
			t.Helper()
			if err := g.Hello(t.Context(), adoption.FinalFence(1)); err != nil {
				t.Fatal(err)
			}
			err := newGroup(t, witness.Config{}, d).Check(t.Context(), at(9, 900))
			if !errors.Is(err, adoption.ErrReplaced) {
				t.Errorf("%s witness accepts the replaced log: %v", what, err)
			}
		}
		wantFenceAt(up, "an available")
		wantFenceAt(late.with(0, nil), "a late")
		if up.writes != 1 {
			t.Errorf("the fence was written %d times, want 1", up.writes)
		}
		up.seen = at(2, 100)
		time.Sleep(time.Minute)
		wantFenceAt(up, "a restored")
	})
}
