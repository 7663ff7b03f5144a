//go:build integration || soak

package versions

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// majors are the versions that gavel supports.
var majors = []string{"14", "15", "16", "17", "18"}

const (
	root = "../.."
	// tests are those of the adapter that depend on what the server does.
	tests = "Conformance|Fact|Describe|Listing|Owners|Failover|Waiting|ManagedServerWithout"
)

func TestMain(m *testing.M) {
	testmain.Run(m, testdb.QuietDriver())
}

func TestNewestVersion(t *testing.T) { checkPostgres(t, majors[len(majors)-1:]) }

// checkPostgres runs the tests of the adapter with another server on the PATH. The version that the
// host has is left out: the tests of the adapter's own package run on it.
func checkPostgres(t *testing.T, majors []string) {
	dir := t.TempDir()
	adapter := filepath.Join(dir, "adapter.test")
	run(t, root, nil, "go", "test", "-c", "-tags=integration", "-vet=off", "-ldflags=-s -w",
		"-o", adapter, "./participant/postgres")
	host, err := pghost.Find()
	if err != nil {
		t.Fatal(err)
	}
	for _, major := range majors {
		if major == strconv.Itoa(host.Major) {
			continue
		}
		t.Run(major, func(t *testing.T) {
			prefix := testmain.Tool(t, "postgresql-"+major)
			bin := filepath.Join(prefix, "bin")
			out := run(t, filepath.Join(root, "participant/postgres"),
				[]string{"PATH=" + bin + string(filepath.ListSeparator) + os.Getenv("PATH")},
				adapter, "-test.v", "-test.run=^Test("+tests+")")
			if !strings.Contains(out, "--- PASS: TestConformance") {
				t.Errorf("the suite did not run:\n%s", out)
			}
		})
	}
}

// run runs a program to its end, and returns what it has written.
func run(t *testing.T, dir string, env []string, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	return testproc.MustRun(t, cmd)
}
