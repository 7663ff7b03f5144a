//go:build integration || soak

package pgsession_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/session/pgsession"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
)

// refusing ends no probe.
type refusing struct{}

func (refusing) EndProbe(context.Context, string) error { return errors.New("not mine") }

// TestChecksPrepareAsTheApplication: the role of the application prepares, that of the adapter
// finishes, and nothing stays where it cannot.
func TestChecksPrepareAsTheApplication(t *testing.T) {
	inner, err := postgres.New(postgres.Config{Name: "bank_a", DSN: dsn("gavel"),
		OwnerRole: "gavel_owner"})
	if err != nil {
		t.Fatal(err)
	}
	defer inner.Close()
	for _, c := range []struct {
		end   pgsession.ProbeEnder
		level participant.Level
		says  string
	}{
		{inner, participant.LevelOK, "prepared as role app, and rolled back"},
		{refusing{}, participant.LevelWarn, "not mine"},
	} {
		d, err := pgsession.New(pgsession.Config{DSN: dsn("app"), OwnerRole: "gavel_owner",
			Finisher: "gavel", Probes: c.end})
		if err != nil {
			t.Fatal(err)
		}
		found := d.Checks(t.Context())
		if err := d.Close(); err != nil {
			t.Error(err)
		}
		if last := found[len(found)-1]; last.Level != c.level ||
			!strings.Contains(last.What, c.says) {
			t.Errorf("%+v", found)
		}
	}
	conn, err := pgx.Connect(t.Context(), dsn("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	var left int
	err = conn.QueryRow(t.Context(), "SELECT count(*) FROM pg_prepared_xacts "+
		"WHERE gid LIKE 'gavelprobe.%'").Scan(&left)
	if err != nil || left != 0 {
		t.Errorf("%d probes are left, %v", left, err)
	}
}

func TestFailedProbeReportsOnlyItsCause(t *testing.T) {
	const privilege = " EXECUTE ON FUNCTION pg_current_xact_id "
	testdb.Exec(t, srv, "postgres", "REVOKE"+privilege+"FROM PUBLIC")
	defer testdb.Exec(t, srv, "postgres", "GRANT"+privilege+"TO PUBLIC")
	d, err := pgsession.New(pgsession.Config{DSN: dsn("app"), OwnerRole: "gavel_owner",
		Finisher: "gavel", Probes: refusing{}})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	found := fmt.Sprint(d.Checks(t.Context()))
	if !strings.Contains(found, "cannot be prepared and") || strings.Contains(found, "%!") {
		t.Error(found)
	}
}
