//go:build integration || soak

package report

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

const releaseTable = `# A comment.
one   test-soak ./a    ^TestOne$/x unused
rest  test-soak ./a    others
other test-soak others -
`

// fakeMake logs its arguments, and fails for the last part while the file build/fail exists.
const fakeMake = `#!/bin/sh
echo "$2 $3" >>build/calls
case $2 in OMITTED=*) test ! -e build/fail ;; esac
`

func TestReleaseRepeatsOnlyFailedAndChangedParts(t *testing.T) {
	t.Parallel()
	script, err := filepath.Abs("../../scripts/test-release")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, text := range map[string]string{"table": releaseTable, "make": fakeMake,
		".gitignore": "build\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	const (
		one   = "PKG=./a SELECTION=-run='^TestOne$$/x'\n"
		rest  = "PKG=./a SELECTION=-skip='^TestOne$$'\n"
		other = "OMITTED=./a ./a  EVENTS=build/release-other.json\n"
	)
	for _, step := range []struct {
		change, calls string
		fails         bool
	}{
		{"git init -q && mkdir build unused && touch build/fail", one + rest + other, true},
		{"rm build/fail", other, false},
		{"git add . && touch CHANGELOG.md", "", false},
		{"touch unused/file", rest + other, false},
		{"echo >>make", one + rest + other, false},
	} {
		change := exec.CommandContext(t.Context(), "sh", "-ec", step.change+"; : >build/calls")
		change.Dir = dir
		testproc.MustRun(t, change)
		run := exec.CommandContext(t.Context(), script, "table")
		run.Dir = dir
		run.Env = append(run.Environ(), "MAKE=./make")
		out, err := run.CombinedOutput()
		if (err != nil) != step.fails || strings.Contains(string(out), "FAILED") != step.fails {
			t.Errorf("after %s: %v\n%s", step.change, err, out)
		}
		calls, err := os.ReadFile(filepath.Join(dir, "build/calls"))
		if err != nil || string(calls) != step.calls {
			t.Errorf("after %s: calls %q (%v), want %q", step.change, calls, err, step.calls)
		}
	}
}

func TestSkipFlagAddsToTheEarlierTiers(t *testing.T) {
	t.Parallel()
	run := exec.CommandContext(t.Context(), "../../../../scripts/run-test-binary", "soak",
		"/bin/echo", "-test.skip=^TestOne$")
	run.Dir = "testdata/tiers"
	out := testproc.MustRun(t, run)
	if !strings.Contains(out, " -test.skip=^(Test") || !strings.Contains(out, ")$|^TestOne$\n") {
		t.Errorf("the flags are %s", out)
	}
}
