//go:build soak

package clients

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

var djangoDrivers = []string{"DRIVER=psycopg", "DRIVER=psycopg2"}

// TestDjangoUpstream runs the transaction tests of Django's source distribution.
func TestDjangoUpstream(t *testing.T) {
	out := languages.Output(t, filepath.Join(root, "clients/python/tests/django-tests.sh"))
	// Warnings of pip may come first.
	lines := strings.Split(strings.TrimSpace(out), "\n")
	w, python := newWorld(t), languages.PythonEnvironment(t, root)
	for _, driver := range djangoDrivers {
		got := w.runDjango(t, driver, python, "-m", "project.upstream", lines[len(lines)-1])
		const want = "plain: 106 passed, 0 failed; two-phase: 106 passed, 0 failed\n"
		if !strings.HasSuffix(got, want) {
			t.Errorf("with %s, the output is\n%s\nwant %s", driver, got, want)
		}
	}
}

// TestLongDjangoEngine is TestDjangoEngine with both drivers, more programs and pytest-django.
func TestLongDjangoEngine(t *testing.T) {
	w := newWorld(t)
	for _, driver := range djangoDrivers {
		w.runDjangoEngine(t, driver, "PROGRAMS=200")
	}
	python := languages.PythonEnvironment(t, root, "requirements-django.txt")
	w.runDjango(t, w.forbiddenURL(), python, "-m", "pytest", "-p", "no:cacheprovider",
		"--ds=project.engine.settings", "--pyargs", "project.engine.tests")
}
