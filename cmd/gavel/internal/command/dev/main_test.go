//go:build integration || soak

package dev_test

import (
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestMain also plays the part of the binary: the command starts its own program as coordinator,
// and prints command lines of it.
func TestMain(m *testing.M) {
	clitest.RunAsGavel("dev", "coordinator", "participant", "exec")
	testmain.Run(m, clitest.NoDefaultCoordinator())
}
