//go:build soak

package deploy

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// TestClone runs the commands of docs/operations/install.md for a clone: the binary knows its
// version, and a module of the user moves money with the SDK.
func TestClone(t *testing.T) {
	u := newUser(t)
	clone := u.clone(t)
	install, addSDK := recipes(t, "From a clone")
	u.run(t, clone, "sh", "-euc", install)
	u.checkVersion(t)
	u.env = append(u.env, "CLONE="+clone)
	u.checkSDK(t, addSDK)
}

// TestGitURL does the same for a git URL, and then for @latest. It is long: the go command compiles
// all of gavel again for each new version of a downloaded module.
func TestGitURL(t *testing.T) {
	u := newUser(t)
	home := t.TempDir()
	// A separate module cache keeps this version out of the machine's.
	u.env = append(u.env, "GOMODCACHE="+filepath.Join(home, "mod"), "GOFLAGS=-modcacherw -trimpath")
	install, addSDK := recipes(t, "From a git URL")
	u.run(t, home, "sh", "-euc", install)
	u.checkVersion(t)
	u.env = append(u.env, "GOPRIVATE="+module) // the shell that exported it has ended
	u.checkSDK(t, addSDK)

	must(t, os.Remove(u.gavel))
	u.run(t, home, "go", "install", module+"/cmd/gavel@latest")
	dir := t.TempDir()
	u.run(t, dir, u.gavel, "demo", "--transfers", "200")
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("the demo left %v, %v", left, err)
	}
}

// recipes returns the two blocks of commands in a section of docs/operations/install.md.
func recipes(t *testing.T, heading string) (install, addSDK string) {
	t.Helper()
	_, blocks := readSection(t, "docs/operations/install.md", heading)
	if len(blocks) != 2 {
		t.Fatalf("section %q has %d blocks of commands, want 2", heading, len(blocks))
	}
	return blocks[0], blocks[1]
}

// checkVersion expects the commit, and a version that comes before the release.
func (u *user) checkVersion(t *testing.T) {
	t.Helper()
	said := u.run(t, t.TempDir(), u.gavel, "version")
	for _, want := range []string{" v" + release(t) + "-0.", "commit      " + u.commit[:12]} {
		if !strings.Contains(said, want) {
			t.Errorf("%q is missing in:\n%s", want, said)
		}
	}
}

// checkSDK makes a module with the program that README shows, and runs it.
func (u *user) checkSDK(t *testing.T, addSDK string) {
	t.Helper()
	dir := t.TempDir()
	program := readFile(t, "examples/pgx/main.go")
	must(t, os.WriteFile(filepath.Join(dir, "main.go"), []byte(program), 0o600))
	u.run(t, dir, "go", "mod", "init", "example.org/transfer")
	u.run(t, dir, "sh", "-euc", addSDK)

	r := newBanks(t, rig.Config{Gavel: u.gavel, Coordinators: 1})
	u.env = append(u.env, "GAVEL_ADDR="+r.GRPC(), "BANK_A="+r.Databases[0].AppURL(),
		"BANK_B="+r.Databases[1].AppURL())
	said := u.run(t, dir, "go", "run", ".", "alice", "bob", "30")
	if !strings.Contains(said, "moved 30 from alice to bob") {
		t.Error(said)
	}
	wantTransfer(t, r)
	r.Coordinators[0].Current().Terminate(t, syscall.SIGTERM)
}
