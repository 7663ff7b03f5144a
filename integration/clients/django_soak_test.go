//go:build soak

package clients

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestDjangoUpstream runs the transaction tests of Django's source distribution. The refused tests
// turn autocommit off.
func TestDjangoUpstream(t *testing.T) {
	out := languages.Output(t, filepath.Join(root, "clients/python/tests/django-tests.sh"))
	// Warnings of pip may come first.
	lines := strings.Split(strings.TrimSpace(out), "\n")
	got := newWorld(t).runDjango(t, languages.PythonEnvironment(t, root), "-m", "project.upstream",
		lines[len(lines)-1])
	const want = "80 passed, 5 passed in test mode, 21 refused, 0 failed\n"
	if !strings.HasSuffix(got, want) {
		t.Errorf("the output is\n%s\nwant %s", got, want)
	}
}
