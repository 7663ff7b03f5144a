package access

import (
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// TestFits: a pattern fits what the regular expression of the same meaning matches.
func TestFits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		pattern := rapid.StringMatching(`[ab*]{0,6}`).Draw(t, "pattern")
		text := rapid.StringMatching(`[ab]{0,8}`).Draw(t, "text")
		re := regexp.MustCompile("^" + strings.ReplaceAll(pattern, "*", ".*") + "$")
		if got := matchesPattern(pattern, text); got != re.MatchString(text) {
			t.Fatalf("%q fits %q: %t", pattern, text, got)
		}
	})
}

// TestFindPrefersTheNarrowestRule: an exact name, then the longest pattern.
func TestFindPrefersTheNarrowestRule(t *testing.T) {
	p := Policy{Rules: []Rule{{Name: "*"}, {Name: "ops/*"}, {Name: "ops/ann"}, {Name: "o*"}}}
	for principal, want := range map[string]string{"ops/ann": "ops/ann", "ops/bob": "ops/*",
		"other": "o*", "shop": "*"} {
		if r := p.findRule(principal); r == nil || r.Name != want {
			t.Errorf("%s: %+v, want %s", principal, r, want)
		}
	}
	if r := p.findRule(Local); r != nil {
		t.Errorf("a process that proves no name has the rights of %q", r.Name)
	}
}
