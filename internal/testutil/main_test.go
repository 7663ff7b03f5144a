// Package testutil tests the exported parts of the test utilities below it, in one binary.
package testutil_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m) }
