//go:build integration || soak

package clients

import (
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestSampledJTA runs a Spring Boot application with gavel.databases, and checks which beans and
// settings stop the start.
func TestSampledJTA(t *testing.T) {
	t.Parallel()
	s := newJTASuite(t)
	s.mustRun(t, s.shop(t, "boot3"), junit("JtaModeChecks", "BootChecks", "ManagerChecks",
		"RuntimeChecks", "SettingsChecks", "CostChecks")...)
}

// TestJavaSeams checks the client's layers, and its use of wrappers and of other libraries' names.
func TestJavaSeams(t *testing.T) {
	t.Parallel()
	s := newJTASuite(t)
	path := slices.Concat(s.gavel, []string{s.base}, languages.JavaLibraries(t, root, "boot3"))
	units := languages.Javac(t, root, path, s.home+"/client/src/test", s.home+"/starter/src/test")
	const pkg = "io.github.gaveltx."
	s.mustRun(t, append(path, units), junit("-Dbasedir="+s.home+"/client", "DriverChecks",
		"GuardChecks", "DeferredChecks", "BorrowChecks", pkg+"LayersTest", pkg+"SessionTest",
		pkg+"PoolGateTest", pkg+"ScannerTest", pkg+"spring.HibernateEventsTest",
		pkg+"LeadTest", "-Dtestdata="+s.home+"/../testdata")...)
}

// jtaSuite runs clients/java/jtachecks.
type jtaSuite struct {
	w    *world
	home string
	// gavel is the class path of the client and the starter, without libraries.
	gavel []string
	// base has the classes of driver/checks.
	base string
}

func newJTASuite(t *testing.T) jtaSuite { return newJTASuiteIn(t, newWorld(t)) }

func newJTASuiteIn(t *testing.T, w *world) jtaSuite {
	home, err := filepath.Abs(filepath.Join(root, "clients", "java"))
	if err != nil {
		t.Fatal(err)
	}
	b := buildJava(t, home)
	return jtaSuite{w: w, home: home, gavel: []string{b.client, b.starter, b.resources},
		base: languages.Javac(t, root, append(languages.JavaClient(t, root), b.starter),
			home+"/driver/checks")}
}

// compile returns the class path of some folders of jtachecks, without gavel and libraries.
func (s jtaSuite) compile(t *testing.T, profiles string, names ...string) []string {
	t.Helper()
	var folders []string
	for _, name := range names {
		folders = append(folders, filepath.Join(s.home, "jtachecks", name))
	}
	path := slices.Concat(s.gavel, []string{s.base}, languages.JavaLibraries(t, root, profiles))
	return append(folders, languages.Javac(t, root, path, folders...), s.base, s.home+"/jtachecks")
}

func (s jtaSuite) shop(t *testing.T, boot string) []string {
	t.Helper()
	profiles := map[string]string{"boot3": "boot3,jta,web", "boot4": "boot4,jta,web,slices"}[boot]
	return slices.Concat(s.gavel, s.compile(t, profiles, "starter", boot),
		languages.JavaLibraries(t, root, profiles))
}

// run gives a JVM a new schema, and a new directory for the logs of other transaction managers.
func (s jtaSuite) run(t *testing.T, classPath []string, args ...string) (string, error) {
	t.Helper()
	schema := newName()
	for _, bank := range banks {
		_, err := s.w.admin[bank].Exec(t.Context(), "CREATE SCHEMA "+schema+" AUTHORIZATION app")
		if err != nil {
			t.Fatal(err)
		}
	}
	command := append(languages.JVM(classPath...), args...)
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir = t.TempDir()
	cmd.Env = append(cmd.Environ(), append(s.w.listEnv(), "SCHEMA="+schema, "GRPC="+s.w.GRPC())...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s jtaSuite) mustRun(t *testing.T, classPath []string, args ...string) {
	t.Helper()
	out, err := s.run(t, classPath, args...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	logJUnitCount(t, out)
}
