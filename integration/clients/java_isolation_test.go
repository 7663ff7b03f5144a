//go:build integration || soak

package clients

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

// TestJavaIsolation checks the levels that import snapshots, with JDBC, JdbcTemplate and JPA.
func TestJavaIsolation(t *testing.T) {
	s := newJTASuite(t)
	setup := strings.Join(pgbranch.WatchSchema("app", "gavel"), ";")
	for _, bank := range banks {
		if _, err := s.w.admin[bank].Exec(t.Context(), setup); err != nil {
			t.Fatal(err)
		}
	}
	s.mustRun(t, s.shop(t, "boot3"), junit("IsolationChecks")...)
}
