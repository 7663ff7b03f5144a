//go:build integration || soak

package bench_test

import (
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestMain also plays the part of the binary: the benchmark starts its own program as coordinator,
// for init and for relays, and here that is the test's.
func TestMain(m *testing.M) {
	clitest.RunAsGavel("coordinator", "bench", "init")
	testmain.Run(m)
}
