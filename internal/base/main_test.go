// Package base tests the exported parts of the small packages below it, in one binary.
package base_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m) }
