package mutants

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/overlay"
)

var rewrite = flag.Bool("rewrite", false, "write docs/promises.md")

const (
	promisesPage = root + "/docs/promises.md"
	testingPage  = root + "/docs/testing.md"
	promisesHead = `# Promises, tests and mutants

<!-- written by go test ./integration/mutants -run TestPage -rewrite -->

Each test passes on the product. With its [mutant](testing.md#mutants) it fails, and prints the
text in the last column.
`
)

// TestPage: docs/promises.md says what the tests run.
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
		for _, k := range Kills() {
			if k.Promise == p.ID {
				fmt.Fprintf(&b, "| %s | `%s` %s | `%s`: %s |\n", first, k.Package, k.Test,
					k.Mutant, strings.TrimSuffix(k.Says, ": "))
				first = ""
			}
		}
	}
	return b.String()
}

// constants returns the constant of each mutant, by its name in the environment.
func constants(t *testing.T) map[string]string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(root, "internal/testutil/mutant/*.go"))
	if err != nil {
		t.Fatal(err)
	}
	var text []byte
	for _, file := range files {
		more, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, more...)
	}
	all := map[string]string{}
	declaration := regexp.MustCompile(`(?m)^\t(\w+) +ID = "(\w+)"$`)
	for _, m := range declaration.FindAllStringSubmatch(string(text), -1) {
		if other, ok := all[m[2]]; ok {
			t.Errorf("%s and %s have the same name", other, m[1])
		}
		all[m[2]] = m[1]
	}
	return all
}

// TestTableIsComplete: every promise has a mutant, every mutant a test that kills it, and every
// entry an expected reason.
func TestTableIsComplete(t *testing.T) {
	promised, killed := map[string]bool{}, map[string]bool{}
	all := slices.Collect(maps.Keys(constants(t)))
	for _, k := range Kills() {
		promised[k.Promise], killed[k.Mutant] = true, true
		if !slices.Contains(all, k.Mutant) {
			t.Errorf("%s is no mutant", k.Mutant)
		}
		if len(k.Says) < 6 {
			t.Errorf("%s may be killed for any reason", k.Mutant)
		}
	}
	for _, p := range Promises() {
		if !promised[p.ID] {
			t.Errorf("no mutant breaks %s", p.ID)
		}
		delete(promised, p.ID)
	}
	for id := range promised {
		t.Errorf("%s is not promised", id)
	}
	for _, w := range all {
		if !killed[w] {
			t.Errorf("no test kills %s", w)
		}
	}
}

// TestEditsFit: a change of the product has not moved the text that a mutant replaces, and every
// mutant has a place.
func TestEditsFit(t *testing.T) {
	if err := overlay.Check(root, Edits()...); err != nil {
		t.Error(err)
	}
	places := ""
	for _, edits := range Edits() {
		for _, e := range slices.Concat(slices.Collect(maps.Values(edits))...) {
			places += e[1]
		}
	}
	for _, id := range constants(t) {
		if !strings.Contains(places, "mutant."+id+")") {
			t.Errorf("%s stands nowhere", id)
		}
	}
}

// TestCommandsOfThePage: whatever the page tells people to run exists.
func TestCommandsOfThePage(t *testing.T) {
	text, err := os.ReadFile(testingPage)
	if err != nil {
		t.Fatal(err)
	}
	commands := regexp.MustCompile(`go test \./(\S+) -run (Test\w+)`).FindAllSubmatch(text, -1)
	if len(commands) < 5 {
		t.Fatalf("only %d commands are found", len(commands))
	}
	for _, c := range commands {
		files, err := filepath.Glob(filepath.Join(root, string(c[1]), "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		found := false
		for _, f := range files {
			source, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			found = found || bytes.Contains(source, []byte("func "+string(c[2])+"("))
		}
		if !found {
			t.Errorf("%s has no test %s", c[1], c[2])
		}
	}
}
