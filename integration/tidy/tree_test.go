package tidy

import (
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/mod/zip"
)

// root is the module's root, seen from this folder.
const root = "../.."

func runInRoot(t *testing.T, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Stderr = root, t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v", cmd, err)
	}
	return string(out)
}

// listFiles returns the files that git does not ignore.
func listFiles(t *testing.T) []string {
	t.Helper()
	out := runInRoot(t, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	return slices.DeleteFunc(strings.Split(out, "\x00"), func(name string) bool {
		info, err := os.Stat(path.Join(root, name))
		return err != nil || info.IsDir()
	})
}

// listSources leaves out test data, and the module that tests other libraries.
func listSources(t *testing.T) []string {
	t.Helper()
	exempt := regexp.MustCompile(`/testdata/|^integration/libraries/`)
	return slices.DeleteFunc(listFiles(t), exempt.MatchString)
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(path.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// The linter godox would read only the start of Go comments.
func TestNoWorkIsMarkedUnfinished(t *testing.T) {
	// The brackets keep the pattern from matching itself.
	git := exec.CommandContext(t.Context(), "git", "-C", root, "grep", "--untracked", "-nwE",
		"[T]ODO|[F]IXME|[X]XX", "--", "*.go", "*.md", "*.yml", "*.yaml", "*.proto", "*.sh",
		"*Makefile", "*Dockerfile", "*/run", ":!*/testdata/*")
	const noMatch = 1
	if out, err := git.CombinedOutput(); git.ProcessState.ExitCode() != noMatch {
		t.Errorf("finish the work, or state what holds now (git: %v):\n%s", err, out)
	}
}

// One bad file breaks go get and go install for every user: a name that Windows reserves, names
// that differ only in case, or a size above the limits of package zip.
func TestModuleArchiveIsValid(t *testing.T) {
	var files []zip.File
	for _, name := range listFiles(t) {
		files = append(files, archivedFile(name))
	}
	if _, err := zip.CheckFiles(files); err != nil {
		t.Error(err)
	}
}

type archivedFile string

func (f archivedFile) Path() string                 { return string(f) }
func (f archivedFile) Lstat() (fs.FileInfo, error)  { return os.Lstat(path.Join(root, f.Path())) }
func (f archivedFile) Open() (io.ReadCloser, error) { return os.Open(path.Join(root, f.Path())) }
