//go:build integration || soak

package clients

import (
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestTypeScriptRegistration covers late and repeated registration, and the libraries' hooks.
func TestTypeScriptRegistration(t *testing.T) {
	t.Parallel()
	runNodeTests(t, "registration.test.js")
}

// TestTypeScriptBegin covers idempotency keys, and the names of unavailable databases.
func TestTypeScriptBegin(t *testing.T) {
	t.Parallel()
	runNodeTests(t, "begin.test.js")
}

// TestTypeScriptMistakes runs the client's tests of ordinary mistakes, which need real servers.
func TestTypeScriptMistakes(t *testing.T) {
	t.Parallel()
	w, dir, certs := newWorld(t), copyClient(t, t.TempDir(), typeScript), t.TempDir()
	languages.LinkNodeLibraries(t, root, dir)
	languages.Output(t, w.Gavel, "init", "certs", certs)
	t.Log(w.runProgram(t, "CERTS="+certs,
		"node", "--test-reporter=spec", filepath.Join(dir, "driver/mistakes.test.js")))
}

// TestTypeScriptApplications runs the client's tests of registered libraries, of the sessions
// that they share, and of services.
func TestTypeScriptApplications(t *testing.T) {
	t.Parallel()
	runNodeTests(t, "applications.test.js", "borrowers.test.js", "cleanup.test.js")
}

// runNodeTests runs test files in the driver's folder, with real servers.
func runNodeTests(t *testing.T, files ...string) {
	t.Helper()
	w, dir := newWorld(t), copyClient(t, t.TempDir(), typeScript)
	command := w.nodeTestCommand(t, dir)
	for _, file := range files {
		t.Log(languages.Output(t, append(command, dir+"/driver/"+file)...))
	}
}

// nodeTestCommand prepares a copy of the client, and returns the start of a command for its tests.
func (w *world) nodeTestCommand(t *testing.T, dir string) []string {
	t.Helper()
	languages.LinkNodeLibraries(t, root, dir)
	return w.withEnv("EXPRESS="+languages.NodeModules(t, root, "stock")+"/express",
		"GRPC="+w.GRPC(), "node", "--test-reporter=spec")
}
