// Package releases lists gavel's releases, and reads their source from git.
//
// A shallow clone lacks their commits, so tests of the quick tier must not call [Release.Extract],
// [Release.List] or [Release.Build].
package releases

import (
	"os/exec"
	"path/filepath"
	"strings"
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
	}
}

// Previous returns the newest release, from which users upgrade to this tree.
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

// List returns the content hash of each file at or below the paths, by the file's path. It ignores
// paths that the release lacks.
func (r Release) List(t testing.TB, paths ...string) map[string]string {
	t.Helper()
	hashes := map[string]string{}
	listing := runGit(t, append([]string{"ls-tree", "-r", r.Commit}, paths...)...)
	for line := range strings.Lines(listing) {
		// A line reads "MODE TYPE HASH\tPATH".
		object, path, _ := strings.Cut(strings.TrimSpace(line), "\t")
		hashes[path] = strings.Fields(object)[2]
	}
	return hashes
}

// Build compiles a main package of the release, such as ./cmd/gavel, and returns the binary's path.
func (r Release) Build(t testing.TB, pkg string) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), filepath.Base(pkg))
	// With -trimpath, the build cache does not depend on the temporary directory.
	cmd := exec.CommandContext(t.Context(), "go", "build", "-C", r.Extract(t), "-trimpath",
		"-buildvcs=false", "-ldflags=-s -w", "-o", binary, pkg)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s of release %s: %v\n%s", pkg, r.Version, err, out)
	}
	return binary
}

func runGit(t testing.TB, args ...string) string {
	t.Helper()
	root, err := testmain.Root()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "git", args...)
	cmd.Dir, cmd.Stderr = root, t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v; in a shallow clone, run git fetch --unshallow", cmd, err)
	}
	return string(out)
}
