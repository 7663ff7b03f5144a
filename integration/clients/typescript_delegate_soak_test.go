//go:build soak

package clients

import (
	"strings"
	"testing"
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
