//go:build integration || soak

// Package report holds `make test` to what it promises: it names each failed test with its output,
// ends with the counts, and fails if a test failed or was skipped, or if none ran.
package report

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m) }

func TestMakeTestTellsTheOutcome(t *testing.T) {
	for _, c := range []struct {
		pkg  string
		good bool
		says []string
	}{
		{"good", true, []string{"\nexplore: 3 worlds\ntests: 2 passed, 0 failed\n"}},
		{"skips", false, []string{"TestSkipped", "tests: 1 passed, 0 failed, 1 skipped\n"}},
		{"fails", false, []string{"TestBad", "seven is not eight", "tests: 1 passed, 1 failed\n"}},
		{"dies", false, []string{"a goroutine is left", "tests: 1 passed, 1 failed\n"}},
		{"empty", false, []string{"make test-gate", "tests: 0 passed, 0 failed\n"}},
		{"overlaps", false, []string{"tests: 0 passed, 0 failed\n"}},
		{"broken", false, []string{"undefined: nothing", "tests: 0 passed, 1 failed\n"}},
	} {
		t.Run(c.pkg, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), "make", "-C", "../..", "test",
				"PKG=./integration/report/testdata/"+c.pkg, "TESTFLAGS=",
				"EVENTS="+filepath.Join(t.TempDir(), "events"))
			out, err := cmd.CombinedOutput()
			if (err == nil) != c.good {
				t.Errorf("make: %v, want success %v", err, c.good)
			}
			for _, want := range c.says {
				if !strings.Contains(string(out), want) {
					t.Errorf("it does not say %q:\n%s", want, out)
				}
			}
		})
	}
}

func TestMistypedSubtestFails(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "make", "-C", "../..", "test",
		"PKG=./integration/report/testdata/good", "TESTFLAGS=-run=Test/typo",
		"EVENTS="+filepath.Join(t.TempDir(), "events")).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "No test has run") {
		t.Errorf("make: %v\n%s", err, out)
	}
}

func TestEachTierSkipsEarlierTiers(t *testing.T) {
	for _, tier := range []string{"quick", "integration", "soak"} {
		out, err := exec.CommandContext(t.Context(), "make", "-C", "../..", "test",
			"PKG=./integration/report/testdata/tiers", "FIRST_TIER="+tier, "TESTFLAGS=-tags="+tier,
			"EVENTS="+filepath.Join(t.TempDir(), "events")).CombinedOutput()
		want := "\nsim: " + tier + "\ntests: 1 passed, 0 failed\n"
		if err != nil || !strings.Contains(string(out), want) {
			t.Errorf("make: %v; the output lacks %q:\n%s", err, want, out)
		}
	}
}
