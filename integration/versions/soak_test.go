//go:build soak

package versions

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

// TestEachMySQL runs the tests of the adapter, of `gavel init schema` and of an application's
// transfers between PostgreSQL and MySQL on each series, and then checks its facts.
func TestEachMySQL(t *testing.T) {
	dir := t.TempDir()
	adapter := buildTests(t, dir, "participant/mysql")
	schema := buildTests(t, dir, "cmd/gavel/internal/command/setup/schema")
	client := buildTests(t, dir, "client/sqltx")
	for _, version := range mysqls {
		t.Run(version, func(t *testing.T) {
			t.Setenv(testdb.MySQLEnv, "mysql-"+version)
			if version != longTerm {
				adapter(t, mysqlTests)
			} else {
				adapter(t, mysqlTests+mysqlSlow)
				schema(t, mysqlSchema)
				client(t, mysqlTransfer)
			}
			checkFacts(t)
		})
	}
}

func TestEachVersion(t *testing.T) { checkPostgres(t, majors) }

// TestMigrationsOnEachServer covers the servers that the gate leaves out.
func TestMigrationsOnEachServer(t *testing.T) {
	gavel := testdb.Gavel(t)
	for _, server := range []string{"mariadb-10.5", "mariadb-10.11", "mysql-8.0", "mysql-8.4",
		"mysql-9"} {
		t.Run(server+"/detached", func(t *testing.T) { checkDetachedBranches(t, server) })
		t.Run(server+"/load", func(t *testing.T) { checkLoad(t, gavel, server) })
	}
}

func TestOlderMariaDB(t *testing.T) {
	adapter := buildTests(t, t.TempDir(), "participant/mysql")
	for _, server := range []string{"mariadb-10.5", "mariadb-10.11"} {
		t.Run(server, func(t *testing.T) {
			t.Setenv(testdb.MySQLEnv, server)
			adapter(t, mysqlTests+mysqlSlow)
		})
	}
}
