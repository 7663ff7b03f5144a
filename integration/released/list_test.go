//go:build integration || soak

package released

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/releases"
)

// TestEachReleaseIsListedAndRecorded catches a release for which write.sh has not run.
func TestEachReleaseIsListedAndRecorded(t *testing.T) {
	heading := regexp.MustCompile(`(?m)^## (\S+)\n\nCommit (\w+),`)
	published := heading.FindAllStringSubmatch(load(t, filepath.Join(root, "CHANGELOG.md")), -1)
	if len(published) == 0 {
		t.Fatal("CHANGELOG.md names no commit of a release")
	}
	for _, match := range published {
		r := releases.Release{Version: match[1], Commit: match[2]}
		if !slices.Contains(releases.All(), r) {
			t.Errorf("internal/testutil/releases lacks %v of CHANGELOG.md", r)
		}
	}
	for _, r := range releases.All() {
		_, err := os.Stat(filepath.Join("testdata", r.Version))
		if err != nil && r.Version != *write {
			t.Errorf("%v; run write.sh %s", err, r.Version)
		}
	}
}
