//go:build integration || soak

package clients

import (
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

// TestTypeScriptIsolation covers the global levels that use snapshots.
func TestTypeScriptIsolation(t *testing.T) {
	for _, bank := range databases {
		conn, err := pgx.Connect(t.Context(), server.DSN(bank))
		if err != nil {
			t.Fatal(err)
		}
		_, err = conn.Exec(t.Context(), strings.Join(pgbranch.WatchSchema("gavel", "app"), ";"))
		if err := errors.Join(err, conn.Close(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	runNodeTests(t, "isolation.test.js")
}
