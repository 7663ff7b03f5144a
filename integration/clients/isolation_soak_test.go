//go:build soak

package clients

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

func TestPythonIsolationMutants(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	killIsolationMutants(t, pythonClient, func(t *testing.T, dir string, m isolationMutant) string {
		return runFailing(t, append(w.pythonLevelsCommand(t, dir), "-k", m.test))
	})
}

func TestTypeScriptIsolationMutants(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	killIsolationMutants(t, typeScript, func(t *testing.T, dir string, m isolationMutant) string {
		return runFailing(t, append(w.nodeTestCommand(t, dir), "--test-name-pattern="+m.test,
			dir+"/driver/isolation.test.js"))
	})
}

// TestJavaIsolationMutants compiles only the changed file, and puts it first on the class path.
func TestJavaIsolationMutants(t *testing.T) {
	t.Parallel()
	s := newJTASuite(t)
	path := s.shop(t, "boot3")
	killIsolationMutants(t, javaLanguage, func(t *testing.T, dir string, m isolationMutant) string {
		classes := languages.Javac(t, root, path, filepath.Join(dir, m.file))
		out, err := s.run(t, slices.Concat([]string{classes}, path),
			append(junit(), "--select-method=checks."+m.test)...)
		if err == nil {
			t.Error("the test has passed")
		}
		return out
	})
}

// killIsolationMutants calls run with each changed copy of a client. run returns the test's output.
func killIsolationMutants(
	t *testing.T, l *language, run func(t *testing.T, dir string, m isolationMutant) string,
) {
	for _, m := range isolationMutants(l) {
		t.Run(m.name, func(t *testing.T) {
			dir := copyClient(t, t.TempDir(), l)
			m.asMutant().write(t, dir)
			if out := run(t, dir, m); !strings.Contains(out, m.says) {
				t.Errorf("the output of %s lacks %q:\n%s", m.test, m.says, out)
			}
		})
	}
}

func runFailing(t *testing.T, command []string) string {
	code, out := testproc.Run(t, testproc.Command(nil, command...))
	if code == 0 {
		t.Error("the test has passed")
	}
	return out
}
