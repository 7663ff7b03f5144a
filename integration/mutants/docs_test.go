package mutants

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/overlay"
)

// root is the module's directory, seen from here.
const root = "../.."

var rewrite = flag.Bool("rewrite", false, "write docs/internals/promises.md")

const (
	promisesPage = root + "/docs/internals/promises.md"
	testingPage  = root + "/docs/internals/testing.md"
	promisesHead = `# Promises, tests and mutants

<!-- written by go test ./integration/mutants -run TestPage -rewrite -->

Each test passes on the product. With its [mutant](testing.md#mutants) it fails, and prints the
text in the last column.
`
)

// TestPage: docs/internals/promises.md says what the tests run.
func TestPage(t *testing.T) {
	want := promisesHead + table()
	if *rewrite {
		if err := os.WriteFile(promisesPage, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if text, err := os.ReadFile(promisesPage); err != nil || string(text) != want {
		t.Errorf("%s is not what the tests run (%v); write it with -rewrite", promisesPage, err)
	}
}

func table() string {
	var b strings.Builder
	b.WriteString("\n| promise | test | mutant that it kills, and by what |\n|---|---|---|\n")
	for _, p := range Promises() {
		first := fmt.Sprintf("**%s** %s", p.ID, p.Words)
		for _, k := range allKills() {
			if k.promise == p.ID {
				fmt.Fprintf(&b, "| %s | `%s` %s | `%s`: %s |\n", first, k.pkg, k.name,
					k.mutant, strings.TrimSuffix(k.says, ": "))
				first = ""
			}
		}
	}
	return b.String()
}

func TestSampleCoversEveryPromise(t *testing.T) {
	for _, p := range Promises() {
		if !slices.ContainsFunc(sampleKills(), func(k kill) bool { return k.promise == p.ID }) {
			t.Errorf("the gate kills no mutant of %s", p.ID)
		}
	}
}

func TestMutantsAreComplete(t *testing.T) {
	seen := map[string]bool{}
	for _, m := range allMutants() {
		if seen[m.name] || m.fault == "" || len(m.tests) == 0 {
			t.Errorf("%s needs a unique name, a fault and a test", m.name)
		}
		seen[m.name] = true
	}
	for _, k := range allKills() {
		if !slices.ContainsFunc(Promises(), func(p Promise) bool { return p.ID == k.promise }) {
			t.Errorf("%s: %s is not promised", k.mutant, k.promise)
		}
		if len(k.says) < 6 {
			t.Errorf("%s may be killed for any reason", k.mutant)
		}
		if name, _, _ := strings.Cut(k.name, "/"); !hasTest(t, k.pkg, name) {
			t.Errorf("%s: %s has no test %s", k.mutant, k.pkg, name)
		}
	}
}

// TestEditsFit: a change of the product has not moved the text that a mutant replaces, and the
// edits name exactly the declared mutants.
func TestEditsFit(t *testing.T) {
	if err := overlay.Check(root, allEdits()); err != nil {
		t.Error(err)
	}
	used, call := map[string]bool{}, regexp.MustCompile(`mutant\.On\("(.*?)"\)`)
	for _, edits := range allEdits() {
		for _, e := range edits {
			for _, match := range call.FindAllStringSubmatch(e[1], -1) {
				used[match[1]] = true
			}
		}
	}
	for _, m := range allMutants() {
		if !used[m.name] {
			t.Errorf("no edit calls mutant.On for %s", m.name)
		}
		delete(used, m.name)
	}
	for name := range used {
		t.Errorf("an edit names %s, which is not a mutant", name)
	}
}

// TestCommandsOfThePage: whatever the page tells people to run exists.
func TestCommandsOfThePage(t *testing.T) {
	text, err := os.ReadFile(testingPage)
	if err != nil {
		t.Fatal(err)
	}
	command := regexp.MustCompile(`go test (?:-tags.\S+ )?\./(\S+) (?:-tags.\S+ )?-run (Test\w+)`)
	commands := command.FindAllSubmatch(text, -1)
	if len(commands) < 5 {
		t.Fatalf("only %d commands are found", len(commands))
	}
	for _, c := range commands {
		if !hasTest(t, string(c[1]), string(c[2])) {
			t.Errorf("%s has no test %s", c[1], c[2])
		}
	}
}

func hasTest(t *testing.T, pkg, name string) bool {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(root, pkg, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(files, func(file string) bool {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return bytes.Contains(source, []byte("func "+name+"("))
	})
}
