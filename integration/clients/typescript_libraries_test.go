//go:build integration || soak

package clients

import (
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestTypeScriptRegistration covers late and repeated registration, and the libraries' hooks.
func TestTypeScriptRegistration(t *testing.T) { runNodeTests(t, "registration.test.js") }

// TestTypeScriptBegin covers idempotency keys, and the names of unavailable databases.
func TestTypeScriptBegin(t *testing.T) { runNodeTests(t, "begin.test.js") }

// TestTypeScriptMistakes runs the client's tests of ordinary mistakes, which need real servers.
func TestTypeScriptMistakes(t *testing.T) {
	w, dir, certs := newWorld(t), copyClient(t, t.TempDir(), typeScript), t.TempDir()
	languages.LinkNodeLibraries(t, root, dir)
	languages.Output(t, w.gavel, "certs", "dev", certs)
	t.Log(languages.Output(t, "env", "CERTS="+certs, "POOLED_A="+dsn(pooler, bankA),
		"BANK_A="+dsn(direct(), bankA), "BANK_B="+dsn(direct(), bankB),
		"GAVEL_URL="+w.coordinators[0].Load().URL()+","+w.coordinators[1].Load().URL(),
		"node", "--test-reporter=spec", filepath.Join(dir, "driver/mistakes.test.js")))
}

// TestTypeScriptApplications runs the client's tests of registered libraries and of services.
func TestTypeScriptApplications(t *testing.T) { runNodeTests(t, "applications.test.js") }

// TestTypeScriptSeams removes each private name of a library in turn, and checks the patches.
func TestTypeScriptSeams(t *testing.T) { runNodeTests(t, "seams.test.js") }

// runNodeTests runs a test file in the driver's folder, with real servers.
func runNodeTests(t *testing.T, file string) {
	t.Helper()
	w, dir := newWorld(t), copyClient(t, t.TempDir(), typeScript)
	t.Log(languages.Output(t, append(w.nodeTestCommand(t, dir), dir+"/driver/"+file)...))
}

// nodeTestCommand prepares a copy of the client, and returns the start of a command for its tests.
func (w *world) nodeTestCommand(t *testing.T, dir string) []string {
	t.Helper()
	languages.LinkNodeLibraries(t, root, dir)
	return []string{"env", "BANK_A=" + dsn(direct(), bankA), "BANK_B=" + dsn(direct(), bankB),
		"GAVEL_URL=" + w.coordinators[0].Load().URL() + "," + w.coordinators[1].Load().URL(),
		"EXPRESS=" + languages.NodeModules(t, root, "stock") + "/express",
		"node", "--test-reporter=spec"}
}
