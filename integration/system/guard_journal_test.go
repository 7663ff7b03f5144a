//go:build integration || soak

package system

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/participant/service"
	"github.com/gavel-tx/gavel/participant/service/boltjournal"
	"github.com/gavel-tx/gavel/participant/service/pgjournal"
)

// openService returns a function that returns the failed checks of a service without branches.
func openService(t *testing.T, j service.Journal) (failures func() string) {
	t.Helper()
	r, err := service.Open(service.Config{Service: struct{ service.Service }{}, Journal: j})
	must(t, err)
	t.Cleanup(func() { must(t, r.Close()) })
	failures = func() (all string) {
		d, err := r.Describe(participant.WithQuickCheck(t.Context()))
		must(t, err)
		for _, c := range d.Checks {
			if c.Level == participant.LevelFail {
				all += c.What
			}
		}
		return all
	}
	if got := failures(); got != "" {
		t.Fatal(got)
	}
	return failures
}

func TestUnsafeJournalFailsItsCheck(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "journal")
	file, err := boltjournal.Open(path)
	must(t, err)
	t.Cleanup(func() { must(t, file.Close()) })
	failures := openService(t, file)
	must(t, os.Remove(path))
	if got := failures(); !strings.Contains(got, "is missing") {
		t.Fatalf("a deleted journal is described as %q", got)
	}

	srv := testdb.StartPostgres(t, pghost.Config{Name: "journal"})
	pool, err := pgxpool.New(t.Context(), srv.DSN("postgres"))
	must(t, err)
	t.Cleanup(pool.Close)
	table, err := pgjournal.Open(t.Context(), pool, "journal")
	must(t, err)
	t.Cleanup(func() { must(t, table.Close()) })
	failures = openService(t, table)
	testdb.Exec(t, srv, "postgres", "ALTER TABLE journal SET UNLOGGED")
	if got := failures(); !strings.Contains(got, "unlogged") {
		t.Errorf("an unlogged journal is described as %q", got)
	}
	setFsync(t, srv, "off")
	testmain.Await(t, "fsync is reported", func() bool {
		return strings.Contains(failures(), "fsync is off")
	})
}
