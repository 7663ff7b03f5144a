// Package releases lists gavel's releases, and reads their source from git.
//
// A shallow clone lacks their commits, so tests of the quick tier must not call [Release.Extract],
// [Release.Build] or [Release.BuildTests].
package releases

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// Release is a published version and its commit.
type Release struct{ Version, Commit string }

// All returns the releases, oldest first.
func All() []Release {
	return []Release{
		{"0.1.0", "1bcc9ae"},
		{"0.2.0", "d496415c"},
		{"0.3.0", "bc893add"},
		{"0.4.0", "164c6105"},
		{"0.5.0", "ce5929a0"},
		{"0.6.0", "67854468"},
		{"0.7.0", "2c82ce5f"},
		{"0.8.0", "e81e9818"},
	}
}

// Previous returns the newest release, from which users upgrade to this tree. Only its programs
// must keep working. The stored data of all releases must open.
func Previous() Release {
	all := All()
	return all[len(all)-1]
}

// Find returns one release, for a test that depends on the behaviour of that version.
func Find(t testing.TB, version string) Release {
	t.Helper()
	for _, r := range All() {
		if r.Version == version {
			return r
		}
	}
	t.Fatalf("version %s is not a release", version)
	return Release{}
}

// Extract returns a temporary directory with the given files and folders of the release. Without
// paths, it extracts the whole tree.
func (r Release) Extract(t testing.TB, paths ...string) string {
	t.Helper()
	tree, archive := t.TempDir(), filepath.Join(t.TempDir(), "release.tar")
	runGit(t, append([]string{"archive", "--output", archive, r.Commit}, paths...)...)
	testproc.MustRun(t, exec.Command("tar", "-xf", archive, "-C", tree))
	return tree
}

// Build compiles a main package of the release, such as ./cmd/gavel, and returns the binary's path.
func (r Release) Build(t testing.TB, pkg string) string {
	t.Helper()
	return r.compile(t, r.Extract(t), pkg, "build")
}

// BuildTests compiles the tests of all tiers in a package of the release, and returns the binary's
// path. source is the result of [Release.Extract], which the caller may have changed.
func (r Release) BuildTests(t testing.TB, source, pkg string) string {
	t.Helper()
	return r.compile(t, source, pkg, "test", "-c", "-vet=off", "-tags=soak")
}

func (r Release) compile(t testing.TB, source, pkg string, command ...string) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), filepath.Base(pkg))
	// With -trimpath, the build cache does not depend on the temporary directory.
	cmd := exec.CommandContext(t.Context(), "go",
		append(command, "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", binary, pkg)...)
	cmd.Dir = source
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s of release %s: %v\n%s", pkg, r.Version, err, out)
	}
	return binary
}

func runGit(t testing.TB, args ...string) {
	t.Helper()
	root, err := testmain.Root()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "git", args...)
	cmd.Dir, cmd.Stderr = root, t.Output()
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s: %v; in a shallow clone, run git fetch --unshallow", cmd, err)
	}
}
