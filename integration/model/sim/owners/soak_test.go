//go:build soak

package owners

import (
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestFreshWorlds plays the worlds that GAVEL_SEED chooses, at least one batch of them.
func TestFreshWorlds(t *testing.T) {
	first, began := testmain.NewRand().Uint64()>>20, time.Now()
	for again := true; again && !t.Failed(); again = time.Since(began) < *durationFlag {
		played(t, first, *worldsFlag/4)
		played(t, withAdoption+first, *worldsFlag/20)
		first += uint64(*worldsFlag)
	}
}

// TestFlawsAreNoticed breaks a rule of package pglog in its model. Some world must show it.
func TestFlawsAreNoticed(t *testing.T) {
	for _, f := range []flaw{failedConditionUnreplicated, readUnreplicated, warningIgnored,
		failoverUnnoticed} {
		t.Run(string(f), func(t *testing.T) {
			t.Parallel()
			for seed := uint64(onPostgres); seed < onPostgres+10*usual; seed++ {
				if r := playWith(t, seed, nil, f); r.broken != "" {
					t.Logf("seed %d: %s", seed, r.broken)
					if r = play(t, seed, nil); r.broken != "" {
						t.Errorf("also without the flaw: %s", r.broken)
					}
					return
				}
			}
			t.Error("no world notices it")
		})
	}
}
