//go:build soak

package versions

import (
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestEachMySQL runs the tests of the adapter, of `gavel init schema` and of an application's
// transfers between PostgreSQL and MySQL with each server on the PATH, and then what is known of
// it.
func TestEachMySQL(t *testing.T) {
	dir := t.TempDir()
	adapter := buildTests(t, dir, "participant/mysql")
	schema := buildTests(t, dir, "cmd/gavel/internal/command/setup/schema")
	client := buildTests(t, dir, "client/sqltx")
	for _, version := range mysqls {
		t.Run(version, func(t *testing.T) {
			prefix := testmain.Tool(t, "mysql-"+version)
			// Nothing else: a MariaDB on the PATH would be taken first.
			path := filepath.Join(prefix, "bin")
			if version != longTerm {
				adapter(t, path, mysqlTests)
			} else {
				adapter(t, path, mysqlTests+mysqlSlow)
				schema(t, path, mysqlSchema)
				client(t, path, mysqlTransfer)
			}
			t.Setenv("PATH", path)
			checkFacts(t)
		})
	}
}

func TestEachVersion(t *testing.T) { checkPostgres(t, majors) }
