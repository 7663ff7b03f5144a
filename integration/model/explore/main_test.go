package explore

import (
	"runtime/debug"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestMain lets the collector wait: most worlds that a step makes are dropped at once. The limit is
// for the deep worlds, which keep millions of states.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	debug.SetMemoryLimit(4 << 30)
	testmain.Run(m)
}
