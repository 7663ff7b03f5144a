//go:build integration || soak

package clients

import (
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// TestServerWithoutPositions has each language vote at a server that refuses the functions of its
// WAL. It replaces the package's server meanwhile, so it does not run in parallel with other tests.
func TestServerWithoutPositions(t *testing.T) {
	shared := server
	server = testdb.StartPostgres(t, pghost.Config{Name: "hidden"}, roles,
		"CREATE ROLE "+pgbranch.LosslessRole)
	t.Cleanup(func() { server = shared })
	for _, bank := range databases {
		testdb.CreateDatabase(t, server, bank, schema, testdb.HideWAL())
	}
	libraries := strings.Fields("psycopg pg-client jdbc copied-jdbc")
	names := strings.Fields("commits ended-by-hand evidence-of-rollback")
	runBehaviours(t, func(l *library, b behaviour) bool {
		return slices.Contains(libraries, l.name) && slices.Contains(names, b.name)
	})
}
