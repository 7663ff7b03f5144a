package docs

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// plainCommitSwitch matches a setting that most programs do not need.
var plainCommitSwitch = regexp.MustCompile(`(?i)plain[_-]?commit`)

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

func TestPlainCommitSwitchAppearsOnlyInSettings(t *testing.T) {
	for _, page := range listUserPages(t) {
		isInSettings := false
		for line := range strings.Lines(readFile(t, page)) {
			if strings.HasPrefix(line, "## ") {
				isInSettings = line == "## Settings\n" && strings.HasPrefix(page, "docs/reference/")
			}
			if isInSettings && strings.HasPrefix(line, "|") {
				continue
			}
			text := rowAnchor.ReplaceAllString(link.ReplaceAllString(line, ""), "")
			if name := plainCommitSwitch.FindString(text); name != "" {
				t.Errorf("%s names %q outside a table of settings: %s", page, name, line)
			}
		}
	}
}
