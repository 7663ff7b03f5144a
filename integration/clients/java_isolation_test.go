//go:build integration || soak

package clients

import "testing"

// TestJavaIsolation checks the levels that import snapshots, with JDBC, JdbcTemplate and JPA.
func TestJavaIsolation(t *testing.T) {
	t.Parallel()
	s := newJTASuite(t)
	s.mustRun(t, s.shop(t, "boot3"), junit("IsolationChecks", "SnapshotChecks")...)
}
