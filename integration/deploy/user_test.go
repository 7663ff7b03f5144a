//go:build soak

package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const (
	// module is the path under which users know it.
	module = "github.com/gavel-tx/gavel"
)

// user has a Go toolchain, separate settings of git, and a repository with this tree as it is now,
// committed or not.
type user struct {
	env []string
	// url is the address of the repository, and commit the head of its branch main.
	url, commit string
	// gavel is where go install puts the binary.
	gavel string
}

// newUser shares the module cache and the build cache of this machine, so only programs that the
// gate has not compiled are compiled.
func newUser(t *testing.T) *user {
	t.Helper()
	home := t.TempDir()
	repository := filepath.Join(home, "gavel.git")
	u := &user{url: "file://" + repository, gavel: filepath.Join(home, "bin", "gavel")}
	u.env = append(os.Environ(), "URL="+u.url, "GOBIN="+filepath.Dir(u.gavel),
		"GIT_CONFIG_GLOBAL="+filepath.Join(home, "gitconfig"), "GIT_CONFIG_NOSYSTEM=1",
		// Nothing is ever asked of the network for the module itself.
		"GIT_ALLOW_PROTOCOL=file", "GOWORK=off", "GOPROXY="+proxy(t),
		// The module cache that they come from has compared all dependencies with go.sum.
		"GOSUMDB=off",
		// The build cache has the packages for these flags.
		"GOFLAGS=-trimpath", "CGO_ENABLED=0")
	const config = "[user]\nname = gavel\nemail = gavel@localhost\n[core]\ncompression = 0\n"
	must(t, os.WriteFile(filepath.Join(home, "gitconfig"), []byte(config), 0o600))
	u.publish(t, repository)
	return u
}

// clone returns the root of a new clone.
func (u *user) clone(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	u.run(t, dir, "git", "clone", "--quiet", strings.TrimPrefix(u.url, "file://"), ".")
	return dir
}

// publish commits the tree to a new repository, without a look at the one that it may lie in.
func (u *user) publish(t *testing.T, repository string) {
	t.Helper()
	top, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	u.run(t, top, "git", "init", "--quiet", "--bare", "--initial-branch=main", repository)
	git := []string{"git", "--git-dir=" + repository, "--work-tree=" + top}
	u.run(t, top, append(git, "add", "--all")...)
	u.run(t, top, append(git, "commit", "--quiet", "--message=gavel")...)
	u.commit = strings.TrimSpace(u.run(t, top, append(git, "rev-parse", "HEAD")...))
}

// proxy has what this machine has downloaded already, and the usual one for the rest.
func proxy(t *testing.T) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "env", "GOMODCACHE", "GOPROXY").Output()
	if err != nil {
		t.Fatal(err)
	}
	words := strings.Fields(string(out))
	return "file://" + filepath.Join(words[0], "cache", "download") + "," + words[1]
}

// run runs a program in a folder to its end, and returns what it said. One that fails ends the
// test.
func (u *user) run(t *testing.T, dir string, command ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir, cmd.Env = dir, u.env
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(command, " "), err, out)
	}
	return string(out)
}
