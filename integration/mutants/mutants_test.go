//go:build integration || soak

package mutants

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/overlay"
)

// With the tag soak, the tests of all tiers exist.
const buildTags = "-tags=mutants,soak"

// TestSampledMutants is the gate's share of TestEveryMutant. Its tests run the mutated code in
// their own process.
func TestSampledMutants(t *testing.T) { checkKills(t, writeOverlay(t), sampleKills(t)) }

// writeOverlay returns the file for go build -overlay that inserts all mutants.
func writeOverlay(t *testing.T) string {
	t.Helper()
	edited, err := overlay.Write(root, t.TempDir(), allEdits())
	if err != nil {
		t.Fatal(err)
	}
	return edited
}

// checkKills wants each test to pass without a mutant, and to fail with its mutant for the expected
// reason. The tests also get the variables of env.
func checkKills(t *testing.T, edited string, kills []kill, env ...string) {
	dir := t.TempDir()
	var tried, killed atomic.Int64
	t.Cleanup(func() { t.Logf("mutants: %d of %d killed", killed.Load(), tried.Load()) })
	// Each package is built once, and each test runs once without a mutant.
	builds, controls := map[string]func() error{}, map[[2]string]func() error{}
	ctx := t.Context()
	for _, k := range kills {
		binary := filepath.Join(dir, strings.ReplaceAll(k.pkg, "/", "_")+".test")
		if builds[k.pkg] == nil {
			builds[k.pkg] = sync.OnceValue(func() error {
				return buildTests(ctx, k.pkg, edited, binary)
			})
		}
		test := [2]string{k.pkg, k.name}
		if controls[test] == nil {
			controls[test] = sync.OnceValue(func() error { return runControl(ctx, binary, k, env) })
		}
		steps := []func() error{builds[k.pkg], controls[test]}
		t.Run(k.mutant, func(t *testing.T) {
			t.Parallel()
			tried.Add(1)
			for _, step := range steps {
				if err := step(); err != nil {
					t.Fatal(err)
				}
			}
			out, err := runTest(ctx, binary, k, k.mutant, env)
			switch {
			case err == nil:
				t.Errorf("it survives %s of %s", k.name, k.pkg)
			case !bytes.Contains(out, []byte(k.says)):
				t.Errorf("%s notices it, and not because of %q:\n%s", k.name, k.says, tail(out))
			default:
				killed.Add(1)
			}
		})
	}
}

// buildTests makes the test binary of a package, with every mutant in it.
func buildTests(ctx context.Context, pkg, overlay, binary string) error {
	cmd := exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-ldflags=-s -w",
		buildTags, "-overlay="+overlay, "-o", binary, "./"+pkg)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the tests of %s: %w\n%s", pkg, err, out)
	}
	return nil
}

func runControl(ctx context.Context, binary string, k kill, env []string) error {
	out, err := runTest(ctx, binary, k, "", env)
	// The whole name: a test passes also if it has no such subtest.
	passed := "--- PASS: " + strings.ReplaceAll(k.name, " ", "_") + " ("
	if err != nil || !bytes.Contains(out, []byte(passed)) {
		return fmt.Errorf("%s of %s does not run and pass without a mutant: %v\n%s", k.name, k.pkg,
			err, tail(out))
	}
	return nil
}

// runTest runs the test of k. A test that hangs on a mutant has noticed it too, but not for the
// expected reason.
func runTest(ctx context.Context, binary string, k kill, mutant string,
	env []string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 11*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary, "-test.v", "-test.timeout=10m",
		"-test.run="+pattern(k.name))
	cmd.Dir = filepath.Join(root, k.pkg)
	// The explorer knows its large worlds only at that depth.
	cmd.Env = append(os.Environ(), "GAVEL_MUTANT="+mutant, "GAVEL_EXPLORE=deep")
	cmd.Env = append(cmd.Env, env...)
	return cmd.CombinedOutput()
}

// pattern names exactly one test.
func pattern(test string) string {
	parts := strings.Split(strings.ReplaceAll(test, " ", "_"), "/")
	for i := range parts {
		parts[i] = "^" + regexp.QuoteMeta(parts[i]) + "$"
	}
	return strings.Join(parts, "/")
}

// tail is the end of what a test said.
func tail(out []byte) string { return string(out[max(0, len(out)-2000):]) }
