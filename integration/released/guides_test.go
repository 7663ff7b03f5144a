//go:build integration || soak

package released

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/releases"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// gateGuides are the tests of the release's integration/guides that the gate runs.
var gateGuides = []string{"TestFirstProgramsAreComplete", "TestGo", "TestGoExamples", "TestPython",
	"TestTypeScript", "TestJava", "TestShellAndSQL", "TestTransfers"}

// TestReleasedGuides runs the code of the previous release's guides, and its examples, with the
// clients and the binary of this tree.
func TestReleasedGuides(t *testing.T) {
	// That subtest runs neither a guide nor an example, and replaces a private method.
	runReleasedTests(t, assembleUserTree(t), "integration/guides", gateGuides,
		"-test.run="+matchExactly(gateGuides), "-test.skip=^TestTransfers$/^killed_client$")
}

func matchExactly(names []string) string { return "^(" + strings.Join(names, "|") + ")$" }

// assembleUserTree returns a copy of this tree in which everything that a user has read or copied
// comes from the previous release.
func assembleUserTree(t *testing.T) string {
	t.Helper()
	userFiles := []string{"README.md", "docs", "examples", "integration/guides"}
	top, err := filepath.Abs(root)
	must(t, err)
	tree := releases.Previous().Extract(t, userFiles...)
	must(t, os.Symlink(filepath.Join(top, "build"), filepath.Join(tree, "build")))
	languages.TypeScriptClient(t, root) // The copy of dist saves a compilation.
	list := []string{"ls-files", "-z", "--cached", "--others", "--exclude-standard", "--"}
	for _, path := range userFiles {
		list = append(list, ":!"+path)
	}
	// git also lists the files whose deletion is not staged yet.
	tar := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c",
		`tar -c --null --ignore-failed-read -T - clients/typescript/dist | tar -x -C "$0"`, tree)
	tar.Dir, tar.Stdin = top, strings.NewReader(output(t, top, 0, "git", list...))
	testproc.MustRun(t, tar)
	applyUpgradeSteps(t, tree)
	// A user upgrades by raising gavel's version in pom.xml or in a lock file.
	output(t, tree, 0, "go", "run", "./cmd/gavel/internal/packaging/release", "write")
	return tree
}

// applyUpgradeSteps changes the user's files as the upgrade steps of the changelog say.
func applyUpgradeSteps(t *testing.T, tree string) {
	t.Helper()
	patches, err := filepath.Glob("testdata/upgrade/*.patch")
	must(t, err)
	for _, patch := range patches {
		patch, err := filepath.Abs(patch)
		must(t, err)
		output(t, tree, 0, "git", "apply", patch)
	}
}

// runReleasedTests compiles the tests of a package in the previous release's own source, so they
// need none of today's test utilities. It runs them in the tree, where they find today's clients.
// The wanted tests must be among those that pass.
func runReleasedTests(t *testing.T, tree, pkg string, want []string, flags ...string) {
	t.Helper()
	source := releases.Previous().Extract(t)
	applyUpgradeSteps(t, source)
	cmd := exec.CommandContext(t.Context(), releases.Previous().BuildTests(t, source, "./"+pkg),
		append(flags, "-test.v", "-test.timeout=50m")...)
	cmd.Dir = filepath.Join(tree, pkg)
	cmd.Env = append(cmd.Environ(), testdb.GavelVariable+"="+testdb.Gavel(t))
	out := testproc.MustRun(t, cmd)
	for _, name := range want {
		if !strings.Contains(out, "\n--- PASS: "+name+" (") {
			t.Errorf("%s has not passed", name)
		}
	}
	t.Log(out)
}
