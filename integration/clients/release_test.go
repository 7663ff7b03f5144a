//go:build soak

package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/releases"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestReleasedClients runs the contract of the previous release, with its clients and drivers,
// against the coordinator of this tree.
func TestReleasedClients(t *testing.T) {
	t.Parallel()
	tree := releases.Previous().Extract(t)
	shareLibraries(t, tree)
	libraries := strings.Fields(oneOfEach + " copied-jdbc")
	cmd := exec.Command("go", "test", "-C", tree, "-count=1", "-v", "-vet=off", "-timeout=1h",
		"-tags=soak", "./integration/clients",
		"-run", "^TestContract$/././^("+strings.Join(libraries, "|")+")$")
	cmd.Env = append(cmd.Environ(), testdb.GavelVariable+"="+testdb.Gavel(t))
	output := testproc.MustRun(t, cmd)
	if n := strings.Count(output, "--- PASS: TestContract/commits/"); n != len(libraries) {
		t.Errorf("%d libraries have run, want %d:\n%s", n, len(libraries), output)
	}
}

// shareLibraries lets another tree use what is installed in build/_clients. Each language installs
// under a hash of its versions.
func shareLibraries(t *testing.T, tree string) {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	installed, err := filepath.Glob(root + "/build/_clients/*")
	must(err)
	must(os.MkdirAll(tree+"/build/_clients", 0o755))
	for _, dir := range installed {
		target, err := filepath.Abs(dir)
		must(err)
		must(os.Symlink(target, tree+"/build/_clients/"+filepath.Base(dir)))
	}
}

// TestReleasedSpringChecks is the slow part of TestReleasedPrograms.
func TestReleasedSpringChecks(t *testing.T) {
	t.Parallel()
	forEachSample(t, func(t *testing.T, s sample) {
		if s.hasDatabaseTests() {
			s.runJavaChecks(t, "SpringChecks")
		}
	})
}

// TestReleasedCoordinator runs the clients of this tree against the previous release.
func TestReleasedCoordinator(t *testing.T) {
	t.Parallel()
	w := newWorld(t, func(c *rig.Config) { c.Gavel = releases.Previous().Build(t, "./cmd/gavel") })
	w.runRows(t, behaviours(), func(l *library, b behaviour) bool {
		return l.can(b) && l.isIn(oneOfEach)
	})
}
