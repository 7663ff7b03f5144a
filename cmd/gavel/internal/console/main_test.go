package console

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m) }
