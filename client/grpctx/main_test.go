package grpctx_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/banktest"
	"github.com/gavel-tx/gavel/internal/testmain"
)

func TestMain(m *testing.M) {
	testmain.Run(m, banktest.Servers()...)
}
