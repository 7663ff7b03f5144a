package guides

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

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

// TestSamples checks that each block which names a file is a part of that file.
func TestSamples(t *testing.T) {
	pages, err := fs.Glob(os.DirFS(root), "docs/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range append(pages, "README.md", "docs/when-to-use.md") {
		text := readSource(t, page)
		all := samples(text)
		if fences := strings.Count(text, "```"); 2*len(all) != fences {
			t.Fatalf("%s has %d fences, and the test sees %d blocks", page, fences, len(all))
		}
		for _, s := range all {
			if s.file != "" && !s.partOf(readSource(t, s.file)) {
				t.Errorf("%s: not a part of %s:\n%s", page, s.file, s.text)
			}
		}
	}
}

func TestGoSamplesComeFromTestedFiles(t *testing.T) {
	named := regexp.MustCompile("<!-- (examples|integration/libraries)/\\S+ -->\n```go\n")
	for _, page := range []string{"README.md", "docs/when-to-use.md", "docs/guides/go.md",
		"docs/guides/groups.md", "docs/guides/locks.md", "docs/guides/reads.md",
		"docs/guides/replicas.md", "docs/guides/services.md",
		"docs/guides/testing-your-application.md"} {
		// TestFirstProgramsAreComplete runs the complete programs directly from the page.
		text := strings.ReplaceAll(readSource(t, page), "```go\npackage main\n", "")
		got, want := len(named.FindAllString(text, -1)), strings.Count(text, "```go\n")
		if got != want || got == 0 {
			t.Errorf("%s: %d of %d Go blocks name their file in a comment", page, got, want)
		}
	}
}

// Other tests run the examples, and every block of the guides.
func TestREADMEShowsOnlyTestedCode(t *testing.T) {
	for _, s := range samples(readSource(t, "README.md")) {
		if !strings.HasPrefix(s.file, "examples/") && !strings.HasPrefix(s.file, "docs/guides/") {
			t.Errorf("this block names neither an example nor a guide:\n%s", s.text)
		}
	}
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
