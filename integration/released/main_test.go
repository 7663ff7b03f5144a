//go:build integration || soak

package released

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// root is the root of the module, as seen from this package.
const root = "../.."

var write = flag.String("write", "", "write down this tree, as the release `VERSION`")

// shared has what several tests use. The first test that needs a part makes it.
var shared struct {
	// gavel returns the path of the program.
	gavel    func() (string, error)
	postgres func() (postgresServer, error)
}

func TestMain(m *testing.M) {
	testmain.Run(m,
		testmain.Setup(share))
}

func share(s *testmain.Shared) error {
	dir, err := s.TempDir()
	shared.gavel = sync.OnceValues(func() (string, error) { return build(dir) })
	shared.postgres = sync.OnceValues(func() (postgresServer, error) { return startPostgres(s) })
	return err
}

// gavel returns the path of the program.
func gavel(t *testing.T) string {
	t.Helper()
	program, err := shared.gavel()
	must(t, err)
	return program
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// build makes the program gavel, which also knows the word released: see testdata/surface.go. It
// passes no flag that changes a package, so only its main package is compiled.
func build(dir string) (string, error) {
	top, err := filepath.Abs(root)
	if err != nil {
		return "", err
	}
	main := filepath.Join(top, "cmd/gavel/internal/released/main.go")
	source := filepath.Join(top, "integration/released/testdata/surface.go")
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{main: source}})
	if err != nil {
		return "", err
	}
	file, program := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "gavel")
	if err := os.WriteFile(file, overlay, 0o600); err != nil {
		return "", err
	}
	cmd := exec.Command("go", "build", "-overlay", file, "-ldflags=-s -w", "-o", program,
		"./cmd/gavel/internal/released")
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build: %w\n%s", err, out)
	}
	return program, nil
}

// output is what a program prints. It may end with the code that says that it has found something.
func output(t *testing.T, dir string, found int, name string, args ...string) string {
	t.Helper()
	var errs strings.Builder
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Stderr = dir, &errs
	out, err := cmd.Output()
	if err != nil && (cmd.ProcessState == nil || cmd.ProcessState.ExitCode() != found) {
		t.Fatalf("%s %s: %v\n%s%s", name, strings.Join(args, " "), err, out, &errs)
	}
	return string(out)
}

// tool is one of the programs that are pinned in proto/tools.
func tool(t *testing.T, dir string, found int, args ...string) string {
	t.Helper()
	pinned, err := filepath.Abs(filepath.Join(root, "proto/tools/go.mod"))
	must(t, err)
	args = append([]string{"tool", "-modfile=" + pinned}, args...)
	return output(t, dir, found, "go", args...)
}

// promise is one kind of things that a release has, as text.
type promise struct {
	// file is where the text is, in the folder of a release.
	file string
	// now writes down this tree. Without it the text is there already.
	now func(*testing.T) string
	// breaks names what a release has, and this tree has not, or has otherwise.
	breaks func(t *testing.T, old string) []string
	// planted are changes of each release's text that must be noticed, so that a comparison which
	// sees nothing fails. They add, so that they hide no real break.
	planted []planted
}

// planted is a change of a text, and what must be said of it.
type planted struct{ is, becomes, says string }

// check compares this tree with each release that has the file. With -write, the text of this tree
// then replaces the older texts, because the comparison has shown that it contains them.
func (p promise) check(t *testing.T) {
	isReplaced := *write != "" && p.now != nil
	if isReplaced {
		save(t, filepath.Join("testdata", *write, p.file), p.now(t))
	}
	found, err := filepath.Glob(filepath.Join("testdata", "*", p.file))
	if err != nil || len(found) == 0 {
		t.Fatalf("no release has %s: %v", p.file, err)
	}
	kind, _, _ := strings.Cut(p.file, ".")
	for _, file := range found {
		release := filepath.Base(filepath.Dir(file))
		t.Run(release, func(t *testing.T) {
			for _, what := range p.unplanted(t, load(t, file)) {
				t.Errorf("%s: released by %s, and broken now: %s", kind, release, what)
			}
			if isReplaced && release != *write && !t.Failed() {
				must(t, os.Remove(file))
			}
		})
	}
}

// listing is a promise whose text has a line for each thing.
func listing(file, now string, planted ...planted) promise {
	return promise{
		file:    file,
		now:     func(*testing.T) string { return now },
		breaks:  func(_ *testing.T, old string) []string { return missing(old, now) },
		planted: planted,
	}
}

// unplanted plants what must be noticed, and returns the other breaks.
func (p promise) unplanted(t *testing.T, old string) []string {
	t.Helper()
	for _, x := range p.planted {
		if n := strings.Count(old, x.is); n != 1 {
			t.Fatalf("%s has %q %d times, want once", p.file, x.is, n)
		}
		old = strings.Replace(old, x.is, x.becomes, 1)
	}
	breaks := p.breaks(t, old)
	for _, x := range p.planted {
		all := len(breaks)
		breaks = slices.DeleteFunc(breaks, func(s string) bool {
			return strings.Contains(s, x.says)
		})
		if len(breaks) == all {
			t.Errorf("nothing says %q, after %q had been changed to %q", x.says, x.is, x.becomes)
		}
	}
	return breaks
}

func load(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	return string(text)
}

// save writes a file, and makes its folders.
func save(t *testing.T, file, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(file), 0o755))
	must(t, os.WriteFile(file, []byte(text), 0o644))
}
