package docs

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// removedMode matches the entry points and switches that only the changelog may name.
var removedMode = regexp.MustCompile(`(?i:native-?mysql|strict-?pools)|` +
	`gavel\.(jta|resources)\b|jta: true|gavel\.Client\(|new Gavel\(|Gavel\.builder\(`)

// listUserPages returns all pages except the index and the internals.
func listUserPages(t *testing.T) []string {
	t.Helper()
	return slices.DeleteFunc(glob(t, "docs/*.md", "docs/*/*.md"), func(page string) bool {
		return page == "docs/README.md" || strings.HasPrefix(page, "docs/internals/")
	})
}

func TestUserPagesDoNotLinkToInternals(t *testing.T) {
	for _, page := range listUserPages(t) {
		for _, target := range listLinks(t, page) {
			if strings.HasPrefix(target, "docs/internals") {
				t.Errorf("%s links to %s", page, target)
			}
		}
	}
}

func TestManualNamesNoRemovedMode(t *testing.T) {
	for _, page := range glob(t, "docs/*.md", "docs/*/*.md") {
		if name := removedMode.FindString(readFile(t, page)); name != "" {
			t.Errorf("%s names %q", page, name)
		}
	}
}
