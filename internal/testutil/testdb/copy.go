package testdb

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// CopyPostgres runs a pg_basebackup of a server until the test ends. The copy is not promoted, so
// it has the system identifier and the timeline of the original.
func CopyPostgres(t testing.TB, original *pghost.Server) *pghost.Server {
	t.Helper()
	srv := StartPostgres(t, pghost.Config{Name: original.Name() + "_copy", StandbyOf: original})
	srv.Kill()
	err := os.Remove(filepath.Join(srv.DataDir(), "standby.signal"))
	if err := errors.Join(err, srv.Restart(t.Context())); err != nil {
		t.Fatal(err)
	}
	return srv
}
