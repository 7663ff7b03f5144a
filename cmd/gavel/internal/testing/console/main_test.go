//go:build integration || soak

// Package console tests the console of real coordinators and replicas, also in Chromium.
package console_test

import (
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) {
	clitest.RunAsGavel("coordinator")
	testmain.Run(m, testdb.LongConnectTimeout(), clitest.NoDefaultCoordinator(), rig.Share())
}
