//go:build integration || soak

package clients

import "testing"

// TestTypeScriptIsolation covers the global levels that use snapshots.
func TestTypeScriptIsolation(t *testing.T) {
	t.Parallel()
	runNodeTests(t, "isolation.test.js")
}
