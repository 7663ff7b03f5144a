//go:build soak

package released

import "testing"

// TestReleasedGuidesBeyondTheGate runs the guides and examples that TestReleasedGuides leaves out.
func TestReleasedGuidesBeyondTheGate(t *testing.T) {
	tree := assembleUserTree(t)
	t.Run("guides", func(t *testing.T) {
		runReleasedTests(t, tree, "integration/guides",
			[]string{"TestStarted", "TestMySQL", "TestJavaExamples", "TestOtherTransfers"},
			"-test.skip="+matchExactly(gateGuides))
	})
	t.Run("shop", func(t *testing.T) {
		shop := []string{"TestShopExample"}
		runReleasedTests(t, tree, "integration/clients", shop, "-test.run="+matchExactly(shop))
	})
	// These tests are in the examples' packages, so they compile with today's test utilities.
	t.Run("go", func(t *testing.T) {
		t.Log(output(t, tree, 0, "go", "test", "-count=1", "-vet=off", "-tags=soak",
			"./examples/..."))
	})
}
