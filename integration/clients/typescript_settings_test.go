//go:build integration || soak

package clients

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestTypeScriptSettings compares the settings, sequences, turns and temporary tables of helpers
// with those of the same programs without gavel.
func TestTypeScriptSettings(t *testing.T) {
	t.Parallel()
	w, dir := newWorld(t), copyClient(t, t.TempDir(), typeScript)
	command := w.superuserNodeCommand(t, dir)
	for _, file := range []string{"settings", "sequences", "turns", "leftovers"} {
		t.Run(file, func(t *testing.T) {
			t.Log(languages.Output(t, append(command, dir+"/driver/"+file+".test.js")...))
		})
	}
}

// superuserNodeCommand is nodeTestCommand for tests that create roles and schemas.
func (w *world) superuserNodeCommand(t *testing.T, dir string) []string {
	t.Helper()
	return append([]string{"env", "ADMIN_A=" + w.server.DSN(bankA)}, w.nodeTestCommand(t, dir)...)
}
