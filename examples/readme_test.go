package examples

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// root is the root of the repository.
const root = ".."

// sample is a block of code of a document, and the file that it claims to be a part of.
type sample struct{ file, text string }

// fence is a fenced block, with the comment above it that names its file.
var fence = regexp.MustCompile("(?ms)^(?:<!-- (\\S+) -->\n)?^```[a-z]*\n(.*?)^```$")

func samples(document string) []sample {
	var out []sample
	for _, m := range fence.FindAllStringSubmatch(document, -1) {
		out = append(out, sample{file: m[1], text: m[2]})
	}
	return out
}

// partOf says whether the lines of a sample stand in a text one after the other, all of them
// indented alike.
func (s sample) partOf(text string) bool {
	lines, want := strings.Split(text, "\n"), strings.Split(strings.TrimSpace(s.text), "\n")
	for i := range len(lines) - len(want) + 1 {
		indent, ok := strings.CutSuffix(lines[i], want[0])
		if !ok || strings.TrimSpace(indent) != "" {
			continue
		}
		if slices.EqualFunc(want, lines[i:i+len(want)], func(want, line string) bool {
			return want == strings.TrimPrefix(line, indent)
		}) {
			return true
		}
	}
	return false
}

// TestSamples: what the manual shows as code is a part of a file that a test runs.
func TestSamples(t *testing.T) {
	text := manual(t)
	all := samples(text)
	if fences := strings.Count(text, "```"); len(all) == 0 || 2*len(all) != fences {
		t.Fatalf("the manual has %d fences, and the test sees %d blocks", fences, len(all))
	}
	for _, s := range all {
		if !strings.HasPrefix(s.file, "examples/") &&
			!strings.HasPrefix(s.file, "integration/libraries/") {
			t.Errorf("no comment above it names a file of examples or libraries:\n%s", s.text)
			continue
		}
		text, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(s.file)))
		if err != nil {
			t.Error(err)
		} else if !s.partOf(string(text)) {
			t.Errorf("not what %s says:\n%s", s.file, s.text)
		}
	}
}

// link is a link to a file of the tree.
var link = regexp.MustCompile(`\]\(([a-zA-Z.][^):]*)\)`)

// TestLinks: what the documents lead to is there.
func TestLinks(t *testing.T) {
	documents, err := filepath.Glob("../docs/*.md")
	if err != nil || len(documents) < 10 {
		t.Fatalf("documents %v, %v", documents, err)
	}
	for _, document := range append(documents, "../README.md", "../ARCHITECTURE.md",
		"../CONTRIBUTING.md", "../CHANGELOG.md", "../SECURITY.md", "README.md") {
		text, err := os.ReadFile(document)
		if err != nil {
			t.Fatal(err)
		}
		links := link.FindAllStringSubmatch(fence.ReplaceAllString(string(text), ""), -1)
		if strings.Contains(document, "README") && len(links) < 10 {
			t.Errorf("%s has %d links; the test does not see them", document, len(links))
		}
		for _, m := range links {
			path, anchor, _ := strings.Cut(m[1], "#")
			target, err := os.ReadFile(filepath.Join(filepath.Dir(document), path))
			if errors.Is(err, syscall.EISDIR) {
				continue
			}
			if err != nil || anchor != "" && !slices.Contains(anchors(string(target)), anchor) {
				t.Errorf("%s: nothing is at %s (%v)", document, m[1], err)
			}
		}
	}
}

// anchors are the names by which links find the headings of a document.
func anchors(text string) (all []string) {
	for line := range strings.Lines(text) {
		heading, ok := strings.CutPrefix(strings.TrimLeft(line, "#"), " ")
		if ok && line[0] == '#' {
			name := notInAnchor.ReplaceAllString(strings.ToLower(strings.TrimSpace(heading)), "")
			all = append(all, strings.ReplaceAll(name, " ", "-"))
		}
	}
	return all
}

var notInAnchor = regexp.MustCompile(`[^a-z0-9 _-]`)

// manual is what a user reads who follows README.
func manual(t *testing.T) string {
	t.Helper()
	var all strings.Builder
	for _, name := range []string{"README.md", "docs/operations.md", "docs/go.md",
		"docs/languages.md", "docs/libraries.md", "docs/when-to-use.md"} {
		text, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(name)))
		if err != nil {
			t.Fatal(err)
		}
		all.Write(text)
		all.WriteString("\n")
	}
	return all.String()
}

func TestSamplesAreCompared(t *testing.T) {
	const document = "<!-- a.go -->\n```go\nx {\n\ty\n\n}\n```\n\ntext\n\n```\nz\n```\n"
	want := []sample{{"a.go", "x {\n\ty\n\n}\n"}, {"", "z\n"}}
	if got := samples(document); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for text, ok := range map[string]bool{
		"a\nx {\n\ty\n\n}\nb":         true,
		"\tx {\n\t\ty\n\n\t}\n":       true,
		"x {\nx {\n\ty\n\n}":          true,
		"\tx {\n\ty\n\n\t}\n":         false,
		"\tx {\n\t\ty\n\t\ty\n\n\t}":  false,
		"\tx { // more\n\t\ty\n\n\t}": false,
		"x {\n\ty":                    false,
	} {
		if got := want[0].partOf(text); got != ok {
			t.Errorf("%q: %t, want %t", text, got, ok)
		}
	}
}
