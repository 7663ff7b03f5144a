//go:build integration || soak

// Package examples runs what users may copy, as they would: real PostgreSQL servers, a coordinator
// and sidecars as processes, and every example by the command that its first lines name. The
// databases say what became of it.
package examples

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m) }
