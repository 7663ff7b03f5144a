//go:build soak

package clients

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

func TestTypeScriptDelegateAtMySQL(t *testing.T) {
	t.Parallel()
	runDelegateNodeTests(t, newMixedWorld(t, "postgres-mysql+markers"))
}

func TestTypeScriptDelegateMutants(t *testing.T) {
	t.Parallel()
	w := newMixedWorld(t, "postgres-mariadb+markers")
	for _, m := range nodeDelegateMutants() {
		t.Run(m.behaviour, func(t *testing.T) {
			dir := copyClient(t, t.TempDir(), typeScript)
			m.write(t, dir)
			out := runFailing(t, w.delegateNodeCommand(t, dir, "--test-name-pattern="+m.behaviour))
			if !strings.Contains(out, m.says) {
				t.Errorf("the output lacks %q:\n%s", m.says, out)
			}
		})
	}
}

func TestTypeScriptPostgresDelegateMutants(t *testing.T) {
	t.Parallel()
	w := newDelegateWorld(t, bankA+"+standby")
	mutants := nodePostgresDelegateMutants()
	mutants = append(mutants, nodeMutant("delegate-cancelled-wait", "postgres/delegate",
		" && standbyWarning === undefined", "", "the standby lacks"))
	for _, m := range mutants {
		t.Run(m.behaviour, func(t *testing.T) { w.killMutant(t, typeScript, m) })
	}
}

// TestGraphileWorker also runs the program in the guide.
func TestGraphileWorker(t *testing.T) {
	t.Parallel()
	w, dir := newDelegateWorld(t, bankA), copyClient(t, t.TempDir(), typeScript)
	rig.Must(t, w.Database(bankA).Exec(t.Context(), "GRANT CREATE ON DATABASE bank_a TO app"))
	command := append([]string{"env", "GUIDE=" + root + "/docs/guides/typescript.md",
		"SOAK_MODULES=" + languages.NodeModules(t, root, "soak")}, w.nodeTestCommand(t, dir)...)
	t.Log(languages.Output(t, append(command, dir+"/driver/soak/graphile-worker.test.js")...))
}
