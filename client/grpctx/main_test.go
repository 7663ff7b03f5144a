//go:build integration || soak

package grpctx_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) {
	testmain.Run(m, banktest.Servers()...)
}
