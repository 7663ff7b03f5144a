package commands_test

import (
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
)

// TestACrashIsOne: the stores hold neither of the two transactions.
func TestACrashIsOne(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	for _, key := range []string{"decided", "undecided"} {
		if found := c.Has(t, key); found != [2]bool{} {
			t.Errorf("%s is to be seen: %v", key, found)
		}
	}
}
