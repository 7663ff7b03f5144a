package docs

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const repositoryURL = "https://github.com/gavel-tx/gavel/blob/main/"

var (
	repository  = os.DirFS("..")
	fencedBlock = regexp.MustCompile("(?ms)^```.*?^```$")
	link        = regexp.MustCompile(`(?:\]\(|runbook_url: )([^)\s]+)`)
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$`)
	rowAnchor   = regexp.MustCompile(`<a id="([\w-]+)">`)
	notInAnchor = regexp.MustCompile(`[^a-z0-9 _-]`)
)

func TestLinksHaveTargets(t *testing.T) {
	count := 0
	for _, page := range glob(t, "*.md", "docs/*.md", "docs/*/*.md", "clients/*/README.md",
		"clients/*.md", "examples/README.md", "txlog/*.md", "deploy/prometheus/*.rules.yaml") {
		for _, target := range listLinks(t, page) {
			count++
			file, anchor, _ := strings.Cut(target, "#")
			if _, err := fs.Stat(repository, file); err != nil {
				t.Errorf("%s: %v", page, err)
			} else if anchor != "" && !slices.Contains(listAnchors(t, file), anchor) {
				t.Errorf("%s: no heading at %s", page, target)
			}
		}
	}
	if count < 300 {
		t.Errorf("the test sees only %d links", count)
	}
}

func TestIndexListsEveryPage(t *testing.T) {
	listed := append(listLinks(t, "docs/README.md"), "docs/README.md")
	for _, page := range glob(t, "docs/*.md", "docs/*/*.md") {
		if !slices.Contains(listed, page) {
			t.Errorf("docs/README.md does not list %s", page)
		}
	}
}

func TestGuidesAreShort(t *testing.T) {
	const maxWords = 3000
	for _, page := range glob(t, "docs/guides/*.md", "docs/operations/*.md") {
		if n := len(strings.Fields(readFile(t, page))); n > maxWords {
			t.Errorf("%s must have at most %d words (got %d)", page, maxWords, n)
		}
	}
}

func TestManualIsShort(t *testing.T) {
	const maxWords = 95_000
	words := 0
	for _, page := range glob(t, "docs/*.md", "docs/*/*.md") {
		words += len(strings.Fields(readFile(t, page)))
	}
	if words > maxWords {
		t.Errorf("the manual must have at most %d words (got %d)", maxWords, words)
	}
}

func TestUserPagesUseOneTermForEachThing(t *testing.T) {
	for _, page := range glob(t, "docs/*.md", "docs/guides/*.md", "docs/operations/*.md") {
		text := strings.ToLower(strings.Join(strings.Fields(readProse(t, page)), " "))
		for synonym, term := range map[string]string{
			"database standby": "standby server",
			"log snapshot":     "checkpoint",
			"recovery label":   "recovery rule",
		} {
			if strings.Contains(text, synonym) {
				t.Errorf("%s says %q, want %q", page, synonym, term)
			}
		}
	}
}

// listLinks returns the page's links into the repository, relative to the repository's root.
func listLinks(t *testing.T, page string) (targets []string) {
	t.Helper()
	for _, m := range link.FindAllStringSubmatch(readProse(t, page), -1) {
		switch target, isFromRoot := strings.CutPrefix(m[1], repositoryURL); {
		case isFromRoot:
			targets = append(targets, target)
		case strings.HasPrefix(target, "#"):
			targets = append(targets, page+target)
		case !strings.Contains(target, ":"):
			targets = append(targets, path.Join(path.Dir(page), target))
		}
	}
	return targets
}

// listAnchors returns the ids that GitHub gives to the page's headings, and those of table rows.
func listAnchors(t *testing.T, page string) (anchors []string) {
	t.Helper()
	for _, m := range heading.FindAllStringSubmatch(readProse(t, page), -1) {
		name := notInAnchor.ReplaceAllString(strings.ToLower(m[1]), "")
		anchors = append(anchors, strings.ReplaceAll(name, " ", "-"))
	}
	for _, m := range rowAnchor.FindAllStringSubmatch(readProse(t, page), -1) {
		anchors = append(anchors, m[1])
	}
	return anchors
}

func readProse(t *testing.T, page string) string {
	t.Helper()
	return fencedBlock.ReplaceAllString(readFile(t, page), "")
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := fs.ReadFile(repository, name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func glob(t *testing.T, patterns ...string) (names []string) {
	t.Helper()
	for _, pattern := range patterns {
		found, err := fs.Glob(repository, pattern)
		if err != nil || len(found) == 0 {
			t.Fatalf("no file matches %s: %v", pattern, err)
		}
		names = append(names, found...)
	}
	return names
}
