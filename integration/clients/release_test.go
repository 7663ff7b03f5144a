//go:build soak

package clients

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/releases"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestReleasedClients runs the contract of the previous release, with its clients and drivers,
// against the coordinator of this tree.
func TestReleasedClients(t *testing.T) {
	t.Parallel()
	libraries := strings.Fields(oneOfEach + " copied-jdbc")
	output := runReleasedTests(t, releases.Previous(), testdb.Gavel(t),
		"^TestContract$/././^("+strings.Join(libraries, "|")+")$")
	if n := strings.Count(output, "--- PASS: TestContract/commits/"); n != len(libraries) {
		t.Errorf("%d libraries have run, want %d:\n%s", n, len(libraries), output)
	}
}

// TestReleasedClientsAtMySQL does the same with the release's sample of the contract at MySQL and
// MariaDB.
func TestReleasedClientsAtMySQL(t *testing.T) {
	t.Parallel()
	runReleasedTestsAtMySQL(t, releases.Previous(), testdb.Gavel(t))
}

// TestReleasedClientsAsDelegates does the same with the release's sample for markers.
func TestReleasedClientsAsDelegates(t *testing.T) {
	t.Parallel()
	output := runReleasedTests(t, releases.Previous(), testdb.Gavel(t), "^TestSampledMarkers$")
	if !strings.Contains(output, "--- PASS: TestSampledMarkers/markers-commits/") {
		t.Errorf("no library has run:\n%s", output)
	}
}

func runReleasedTestsAtMySQL(t *testing.T, r releases.Release, gavel string) {
	output := runReleasedTests(t, r, gavel, "^TestSampledMySQL$")
	if !strings.Contains(output, "--- PASS: TestSampledMySQL/commits/") {
		t.Errorf("no library has run:\n%s", output)
	}
}

// gavelWithMarkers takes the paths of gavel and of the script. After gavel init, the script opts
// each database at MySQL or MariaDB in, and appends its name to a file.
const gavelWithMarkers = `#!/bin/sh -e
[ "$1 $2" = "init --apply" ] || exec '%[1]s' "$@"
'%[1]s' "$@"
for arg; do
	case $arg in *=mysql://*)
		'%[1]s' init markers --apply --resource "$arg" --role gavel --application app
		echo "${arg%%%%=*}" >>'%[2]s.marked'
	esac
done
`

// TestReleasedClientsWithMarkers checks that the opt-in changes nothing for the last clients that
// lack markers.
func TestReleasedClientsWithMarkers(t *testing.T) {
	t.Parallel()
	script := filepath.Join(t.TempDir(), "gavel")
	text := fmt.Appendf(nil, gavelWithMarkers, testdb.Gavel(t), script)
	rig.Must(t, os.WriteFile(script, text, 0o700))
	runReleasedTestsAtMySQL(t, releases.Find(t, "0.6.0"), script)
	marked, err := os.ReadFile(script + ".marked")
	if rig.Must(t, err); !slices.Equal(strings.Fields(string(marked)), banks[:]) {
		t.Errorf("the databases with markers are %q, want both banks", marked)
	}
}

// TestReleasedProgramsWithMarkers runs the programs of TestReleasedPrograms and
// TestReleasedNativeChecks after the opt-in.
func TestReleasedProgramsWithMarkers(t *testing.T) {
	t.Parallel()
	newMixedWorld(t, "mariadb-mysql+markers").forEachMySQLSample(t, func(t *testing.T, s sample) {
		checkProgramsAtMySQL(t, s)
		t.Run("native", func(t *testing.T) { checkNativeAtMySQL(t, s) })
	})
}

// TestReleasedProgramsWithDelegate runs the programs of TestReleasedPrograms after
// gavel init --delegate. The server has slots, because some programs prepare their branches.
func TestReleasedProgramsWithDelegate(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	testdb.ChooseDelegate(t, w.server, bankA)
	if err := w.failOver(); err != nil { // The new owner knows the choice from its start.
		t.Fatal(err)
	}
	w.forEachSample(t, checkPrograms)
}

// runReleasedTests runs tests of this package in a release's tree, with another binary of gavel,
// and returns their output.
func runReleasedTests(t *testing.T, r releases.Release, gavel, pattern string) string {
	tree := r.Extract(t)
	shareLibraries(t, tree)
	cmd := exec.Command("go", "test", "-C", tree, "-count=1", "-v", "-vet=off", "-timeout=1h",
		"-tags=soak", "./integration/clients", "-run", pattern)
	cmd.Env = append(cmd.Environ(), testdb.GavelVariable+"="+gavel)
	return testproc.MustRun(t, cmd)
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

// TestReleasedSpringChecks is the slow part of TestReleasedPrograms.
func TestReleasedSpringChecks(t *testing.T) {
	t.Parallel()
	newWorld(t).forEachSample(t, func(t *testing.T, s sample) {
		if s.hasDatabaseTests() {
			s.runJavaChecks(t, "SpringChecks")
		}
	})
}

// TestReleasedNativeChecks is the slow part of TestReleasedPrograms at MySQL and MariaDB.
func TestReleasedNativeChecks(t *testing.T) {
	t.Parallel()
	forEachMySQLSample(t, checkNativeAtMySQL)
}

func checkNativeAtMySQL(t *testing.T, s sample) {
	dir, isNew := s.extractProgram(t, "clients/java/driver/nativechecks")
	if !isNew {
		return
	}
	// The checks of two releases create the same rows and procedures.
	layout := "mariadb-mysql"
	if s.w.hasMarkers {
		layout += "+markers"
	}
	s.w = newMixedWorld(t, layout)
	path := languages.JavaClient(t, root)
	path = append(path, languages.Javac(t, root, path, root+"/clients/java/jta/src/main", dir))
	s.expectTests(t, "NativeChecks", junitOutput,
		slices.Concat([]string{"DEAD_URL=http://" + testmain.RefusingAddr(t)},
			languages.JVM(path...), junit(".NativeChecks"))...)
}

// TestReleasedCoordinator runs the clients of this tree against the previous release.
func TestReleasedCoordinator(t *testing.T) {
	t.Parallel()
	w := newWorld(t, func(c *rig.Config) { c.Gavel = releases.Previous().Build(t, "./cmd/gavel") })
	w.runRows(t, behaviours(), func(l *library, b behaviour) bool {
		return l.can(b) && l.isIn(oneOfEach)
	})
}
