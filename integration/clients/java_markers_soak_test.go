//go:build soak

package clients

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestJavaWithMarkers runs driver/markerchecks and its mutants, and compares a lone transaction
// with plain JDBC.
func TestJavaWithMarkers(t *testing.T) {
	t.Parallel()
	const java = "/clients/java/"
	client := languages.JavaClient(t, root)
	path := append(slices.Clone(client), languages.Javac(t, root, client, root+java+"jta/src/main",
		root+java+"driver/sessionchecks", root+java+"driver/markerchecks",
		root+java+"driver/nativechecks"))
	command := func(t *testing.T, w *world, args []string, first ...string) []string {
		return w.withEnv(slices.Concat([]string{"DEAD_URL=http://" + testmain.RefusingAddr(t)},
			languages.JVM(slices.Concat(first, path)...), args)...)
	}
	for _, product := range []string{"mariadb", "mysql"} {
		t.Run(product, func(t *testing.T) {
			w := newMixedWorld(t, "postgres-"+product+"+markers")
			t.Run("checks", func(t *testing.T) {
				checks := junit(".MarkerChecks", ".MarkerReconnectChecks")
				logJUnitCount(t, languages.Output(t, command(t, w, checks)...))
			})
			for _, m := range listJavaMarkerMutants() {
				if _, method, _ := strings.Cut(m.check, "#"); m.product == product {
					t.Run(method, func(t *testing.T) {
						line := command(t, w, append(junit(), "--select-method="+m.check),
							compileJavaMutant(t, client, m.class, m.old, m.new))
						expectFailedCheck(t, line, method, m.old)
					})
				}
			}
		})
	}
	t.Run("plain-jdbc", func(t *testing.T) {
		const method = "--select-method=NativeChecks#programsBehaveAsOnPlainJdbc"
		checks := append(junit(), method, method+"WithoutCoordinator")
		w := newMixedWorld(t, "mariadb-mysql+markers")
		logJUnitCount(t, languages.Output(t, command(t, w, checks)...))
	})
}

// expectFailedCheck runs a check of JUnit against a mutant that has lost the text old.
func expectFailedCheck(t *testing.T, line []string, method, old string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), line[0], line[1:]...).CombinedOutput()
	if !hasFailedAssertion(string(out), method) {
		t.Errorf("the check does not notice the loss of %q (%v)\n%s", old, err, out)
	}
}
