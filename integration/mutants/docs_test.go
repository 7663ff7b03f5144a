package mutants

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/overlay"
)

var printTable = flag.Bool("table", false, "print the tests and mutants of each promise")

const (
	promisesPage = root + "/docs/internals/promises.md"
	testingPage  = root + "/docs/internals/testing.md"
)

type promise struct{ id, text string }

func readPromises(t *testing.T) (promises []promise) {
	t.Helper()
	page, err := os.ReadFile(promisesPage)
	if err != nil {
		t.Fatal(err)
	}
	row := regexp.MustCompile(`(?m)^\| \*\*(\w+)\*\* \| (.*) \|$`)
	for _, match := range row.FindAllStringSubmatch(string(page), -1) {
		promises = append(promises, promise{match[1], match[2]})
	}
	return promises
}

func TestPromisesExist(t *testing.T) {
	promises, kills := readPromises(t), listKills(t)
	for _, k := range kills {
		if !slices.ContainsFunc(promises, func(p promise) bool { return p.id == k.promise }) {
			t.Errorf("%s: %s is not promised", k.mutant, k.promise)
		}
	}
	if *printTable {
		fmt.Fprint(t.Output(), formatTable(promises, kills))
	}
}

func formatTable(promises []promise, kills []kill) string {
	var b strings.Builder
	b.WriteString("| Promise | Test | Mutant and expected failure |\n|---|---|---|\n")
	for _, p := range promises {
		first := fmt.Sprintf("**%s** %s", p.id, p.text)
		for _, k := range kills {
			if k.promise == p.id {
				fmt.Fprintf(&b, "| %s | `%s` %s | `%s`: %s |\n", first, k.pkg, k.name,
					k.mutant, strings.TrimSuffix(k.says, ": "))
				first = ""
			}
		}
	}
	return b.String()
}

func TestSampleCoversEveryPromise(t *testing.T) {
	sample := sampleKills(t)
	for _, p := range readPromises(t) {
		if !slices.ContainsFunc(sample, func(k kill) bool { return k.promise == p.id }) {
			t.Errorf("the gate kills no mutant of %s", p.id)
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
	for _, k := range listKills(t) {
		if len(k.says) < 6 {
			t.Errorf("%s may be killed for any reason", k.mutant)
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
	index := indexTests(t)
	for _, c := range commands {
		if !slices.Contains(index[string(c[2])], string(c[1])) {
			t.Errorf("%s has no test %s", c[1], c[2])
		}
	}
}
