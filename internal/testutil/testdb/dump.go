package testdb

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// restrictLine matches the lines of a dump that have a random key.
var restrictLine = regexp.MustCompile(`(?m)^\\(un)?restrict .*\n`)

// DumpSchemas returns the roles of a server, and the schemas of all its databases.
func DumpSchemas(t testing.TB, srv *pghost.Server) string {
	t.Helper()
	installed, err := pghost.Find()
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), filepath.Join(installed.BinDir, "pg_dumpall"),
		"--schema-only", "--dbname", srv.DSN("postgres")).CombinedOutput()
	if err != nil {
		t.Fatalf("pg_dumpall: %v\n%s", err, out)
	}
	return restrictLine.ReplaceAllString(string(out), "")
}
