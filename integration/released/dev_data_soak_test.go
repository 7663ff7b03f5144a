//go:build soak

package released

import (
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/releases"
)

// TestStoredDevDataOfOlderReleases is not in the gate, because each release needs a build.
// TestSampleDatabasesMatchInit covers the set-up of releases before 0.5.0.
func TestStoredDevDataOfOlderReleases(t *testing.T) {
	all := releases.All()
	for _, r := range all[slices.Index(all, releases.Find(t, "0.5.0")) : len(all)-1] {
		t.Run(r.Version, func(t *testing.T) { checkDevData(t, r.Build(t, "./cmd/gavel")) })
	}
}
