//go:build integration || soak

package clients

import (
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// TestServerWithoutPositions has each language vote at a server that refuses the functions of its
// WAL.
func TestServerWithoutPositions(t *testing.T) {
	t.Parallel()
	server := testdb.StartPostgres(t, pghost.Config{}, "CREATE ROLE "+pgbranch.LosslessRole)
	w := newWorldAt(t, server,
		func(c *rig.Config) { c.Schema = append(c.Schema, testdb.HideWAL()) })
	libraries := strings.Fields("psycopg pg-client jdbc")
	names := strings.Fields("commits ended-by-hand evidence-of-rollback")
	w.runRows(t, behaviours(), func(l *library, b behaviour) bool {
		return slices.Contains(libraries, l.name) && slices.Contains(names, b.name)
	})
}
