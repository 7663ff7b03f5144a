//go:build soak

package sim

import (
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestFreshWorlds plays the worlds that GAVEL_SEED chooses, at least one batch of them.
func TestFreshWorlds(t *testing.T) {
	first, began := testmain.NewRand().Uint64()>>20, time.Now()
	for again := true; again && !t.Failed(); again = time.Since(began) < *durationFlag {
		batch{first: first, worlds: *bareFlag / 4}.played(t)
		batch{full: true, first: first, worlds: *fullFlag / 4}.played(t)
		first += uint64(max(*bareFlag, *fullFlag))
	}
}
