//go:build soak

package clients

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestPythonWithMarkers runs the tests of both drivers and frameworks at databases without XA.
func TestPythonWithMarkers(t *testing.T) {
	t.Parallel()
	w := newMixedWorld(t, "mariadb-mysql+markers")
	for _, driver := range []string{"pymysql", "mysqldb"} {
		t.Run(driver, func(t *testing.T) {
			python := w.setUpPythonAtMySQL(t, copyClient(t, t.TempDir(), pythonClient), driver)
			languages.Output(t, python(djangoWithMarkers)...)
			languages.Output(t, python(sessionsWithMarkers)...)
		})
	}
	for _, m := range pythonMarkerMutants() {
		t.Run("mutant/"+m.says, func(t *testing.T) {
			dir := copyClient(t, t.TempDir(), pythonClient)
			m.write(t, dir)
			line := w.setUpPythonAtMySQL(t, dir, m.library)(m.behaviour + " -k " + m.says)
			out, err := testproc.Command(nil, line...).CombinedOutput()
			if err == nil || !strings.Contains(string(out), m.says) {
				t.Errorf("the test ended with %v, want a failure:\n%s", err, out)
			}
		})
	}
}
