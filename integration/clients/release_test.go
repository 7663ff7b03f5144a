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
	libraries := strings.Fields(oneOfEach)
	output := runReleasedTests(t, "^TestContract$/././^("+strings.Join(libraries, "|")+")$")
	if n := strings.Count(output, "--- PASS: TestContract/commits/"); n != len(libraries) {
		t.Errorf("%d libraries have run, want %d:\n%s", n, len(libraries), output)
	}
}

// TestReleasedClientsAtMySQL does the same with the release's sample of the contract at MySQL and
// MariaDB.
func TestReleasedClientsAtMySQL(t *testing.T) {
	t.Parallel()
	output := runReleasedTests(t, "^TestSampledMySQL$")
	if !strings.Contains(output, "--- PASS: TestSampledMySQL/commits/") {
		t.Errorf("no library has run:\n%s", output)
	}
}

// TestReleasedClientsAsDelegates does the same with the release's sample for markers.
func TestReleasedClientsAsDelegates(t *testing.T) {
	t.Parallel()
	output := runReleasedTests(t, "^TestSampledMarkers$")
	if !strings.Contains(output, "--- PASS: TestSampledMarkers/markers-commits/") {
		t.Errorf("no library has run:\n%s", output)
	}
}

// runReleasedTests runs tests of this package in the previous release's tree, with the current
// binary of gavel, and returns their output.
func runReleasedTests(t *testing.T, pattern string) string {
	tree := releases.Previous().Extract(t)
	shareLibraries(t, tree)
	upgradeTests(t, tree)
	cmd := exec.Command("go", "test", "-C", tree, "-count=1", "-v", "-vet=off", "-timeout=1h",
		"-tags=soak", "./integration/clients", "-run", pattern)
	cmd.Env = append(cmd.Environ(), testdb.GavelVariable+"="+testdb.Gavel(t))
	return testproc.MustRun(t, cmd)
}

// upgradeTests lets the release's tests run without Debian's Spring and the former commands.
func upgradeTests(t *testing.T, tree string) {
	for _, edit := range []mutant{
		{file: "java_test.go", old: "javaDebian(boot3)", new: "boot3"},
		{file: "transport_test.go", old: `"certs", "dev"`, new: `"init", "certs"`},
	} {
		edit.write(t, filepath.Join(tree, "integration", "clients"))
	}
}

// shareLibraries lets another tree use what is installed in build/_tools and build/_clients. Each
// language installs under a hash of its versions.
func shareLibraries(t *testing.T, tree string) {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	installed, err := filepath.Glob(root + "/build/_clients/*")
	must(err)
	must(os.MkdirAll(tree+"/build/_clients", 0o755))
	tools, err := filepath.Abs(root + "/build/_tools")
	must(err)
	must(os.Symlink(tools, tree+"/build/_tools"))
	for _, dir := range installed {
		target, err := filepath.Abs(dir)
		must(err)
		must(os.Symlink(target, tree+"/build/_clients/"+filepath.Base(dir)))
	}
}

// TestReleasedCoordinator runs the clients of this tree against the previous release.
func TestReleasedCoordinator(t *testing.T) {
	t.Parallel()
	w := newWorld(t, func(c *rig.Config) { c.Gavel = releases.Previous().Build(t, "./cmd/gavel") })
	w.runRows(t, behaviours(), func(l *library, b behaviour) bool {
		return l.can(b) && l.isIn(oneOfEach)
	})
}
