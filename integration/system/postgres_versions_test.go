//go:build soak

package system

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// majors are the versions that gavel supports.
var majors = []string{"14", "15", "16", "17", "18"}

const (
	// postgresTests are those of the adapter that depend on what the server does.
	postgresTests = "Conformance|Fact|Describe|Listing|Owners|Failover|Waiting|ManagedServerWithout"
)

// TestEachVersion runs the tests of the adapter with another server on the PATH. The version that
// the host has is left out: the tests of the adapter's own package run on it.
func TestEachVersion(t *testing.T) {
	dir := t.TempDir()
	adapter := filepath.Join(dir, "adapter.test")
	runInDir(t, root, nil, "go", "test", "-c", "-tags=integration", "-vet=off", "-ldflags=-s -w",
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
			out := runInDir(t, filepath.Join(root, "participant/postgres"),
				[]string{"PATH=" + bin + string(filepath.ListSeparator) + os.Getenv("PATH")},
				adapter, "-test.v", "-test.run=^Test("+postgresTests+")")
			if !strings.Contains(out, "--- PASS: TestConformance") {
				t.Errorf("the suite did not run:\n%s", out)
			}
		})
	}
}

// runInDir runs a program to its end, and returns what it has written.
func runInDir(t *testing.T, dir string, env []string, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	return testproc.MustRun(t, cmd)
}
