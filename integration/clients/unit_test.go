//go:build integration || soak

package clients

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestClients runs the clients' own tests, with the packages as users have them.
func TestClients(t *testing.T) {
	t.Parallel()
	t.Run("python", func(t *testing.T) {
		t.Parallel()
		python := languages.Python(t)
		path := "PYTHONPATH=" + languages.PythonClient(t, root, python)
		for _, file := range []string{"test_gavel.py", "test_keepalive.py", "test_leads.py",
			"test_assignments.py", "test_effects.py", "test_pool_wait.py"} {
			languages.Output(t, "env", path, python, "-B", root+"/clients/python/tests/"+file)
		}
	})
	t.Run("typescript", func(t *testing.T) {
		t.Parallel()
		tests := languages.TypeScriptClient(t, root) + "/test/"
		languages.Output(t, "node", "--test", tests+"client.test.mjs", tests+"leads.test.mjs",
			tests+"runtime.test.mjs", tests+"scanners.test.mjs", tests+"catalog.test.mjs")
	})
}
