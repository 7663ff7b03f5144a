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
		batch{first: first, worlds: *bareFlag}.played(t)
		batch{full: true, first: first, worlds: *fullFlag}.played(t)
		first += uint64(max(*bareFlag, *fullFlag))
	}
}

// TestFurtherWorlds continues the fixed seeds of the gate.
func TestFurtherWorlds(t *testing.T) {
	batch{first: 1 + usualBare, worlds: 25_000}.played(t)
	batch{full: true, first: 1 + usualFull, worlds: 2_000}.played(t)
}
