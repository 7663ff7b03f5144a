//go:build soak

package etcdkv_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

func TestEveryEtcd(t *testing.T) {
	for _, release := range testdb.EtcdReleases() {
		t.Run(release, func(t *testing.T) {
			program := checkRelease(t, release)
			t.Run("leader", func(t *testing.T) { followLeader(t, program) })
		})
	}
}
