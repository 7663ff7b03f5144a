package issuer_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m) }
