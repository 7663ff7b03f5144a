//go:build integration || soak

package postgres_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

const (
	rolesPage   = "../../docs/reference/manual-setup.md"
	managedPage = "../../docs/operations/managed-servers.md"
)

// startRDS starts a server whose administrator, who is no superuser, has run the documented set-up.
func startRDS(t *testing.T) *pghost.Server {
	t.Helper()
	s := testdb.StartPostgres(t, pghost.Config{Name: "managed"})
	connect(t, s, "postgres").run(testdb.AmazonRoles + "; ALTER DATABASE postgres OWNER TO admin")
	admin := connect(t, s, "admin")
	admin.run(testdb.DocumentedSQL(t, rolesPage, "CREATE ROLE gavel_owner"))
	admin.run(`CREATE TABLE effects (key text PRIMARY KEY); GRANT ALL ON effects TO app;` +
		markerSchema())
	admin.run(strings.Join(pgbranch.OutboxSchema("gavel", "app"), ";"))
	admin.run(strings.Join(pgbranch.FenceSchema("gavel", "app"), ";"))
	return s
}

// startAurora is startRDS without the functions of the WAL.
func startAurora(t *testing.T) *pghost.Server {
	t.Helper()
	s := startRDS(t)
	connect(t, s, "postgres").run(testdb.HideWAL())
	return s
}

func declareLossless(t *testing.T, s *pghost.Server) {
	t.Helper()
	connect(t, s, "admin").run(testdb.DocumentedSQL(t, managedPage, "CREATE ROLE gavel_lossless"))
}

// onlyFinding returns the one check that is not OK.
func onlyFinding(t *testing.T, c postgres.Config, level participant.Level, says string) string {
	t.Helper()
	found := findings(t, c)
	if len(found) != 1 || found[0].Level != level || !strings.Contains(found[0].What, says) {
		t.Fatalf("the findings are %+v, want %v: %s", found, level, says)
	}
	return found[0].Fix
}

// vote prepares a branch with one effect, whatever becomes of it.
func (s *session) vote(name txn.Name) pgbranch.Verdict {
	s.t.Helper()
	s.run("BEGIN; INSERT INTO effects VALUES ('" + name.String() + "')")
	return pgbranch.Prepare(context.Background(), s.PgConn, name,
		pgbranch.PrepareOptions{OwnerRole: "gavel_owner"})
}

func TestManagedServerWithoutPositionsNeedsTheDeclaration(t *testing.T) {
	t.Parallel()
	s := startAurora(t)
	r, err := postgres.Open(t.Context(), config(s))
	if err == nil {
		r.Close()
	}
	if !errors.Is(err, pgbranch.ErrNoPositions) || !strings.Contains(err.Error(), "CREATE ROLE") {
		t.Fatalf("without the declaration, Open returns: %v", err)
	}
	app, name := connect(t, s, "app"), newName()
	if v := app.vote(name); v.Vote != txn.VoteNo || app.listed(name) {
		t.Errorf("without the declaration, a branch votes %+v", v)
	}
	fix := onlyFinding(t, config(s), participant.LevelFail, "refuses to show its WAL position")
	connect(t, s, "admin").run(fix)

	d, err := openResource(t, config(s)).Describe(t.Context())
	said := ""
	for _, c := range d.Checks {
		if said += c.What + "\n"; c.Level != participant.LevelOK {
			t.Errorf("after the fix: %+v", c)
		}
	}
	if err != nil || !strings.Contains(said, "cannot notice lost commits") {
		t.Errorf("the checks do not say what is lost (%v):\n%s", err, said)
	}
}

// A database that was registered with positions does not lose them unnoticed, and no vote mixes the
// timeline from before a change of the declaration with the position after it.
func TestManagedDeclarationChanges(t *testing.T) {
	t.Parallel()
	s := startRDS(t)
	admin, app, c := connect(t, s, "admin"), connect(t, s, "app"), config(s)
	c.Expect, c.Seen = openResource(t, c).Seen()
	hasMixedVote := func() bool { return app.vote(newName()).Vote == txn.VoteYes }
	before := app.prepare("gavel_owner")

	declareLossless(t, s)
	if found := findings(t, c); len(found) == 0 || found[0].Level != participant.LevelFail ||
		!strings.Contains(found[0].What, "was registered with WAL positions") {
		t.Errorf("the registered resource: %+v", found)
	}
	if hasMixedVote() {
		t.Error("a vote has a timeline without a position")
	}
	r, f, during := openResource(t, config(s)), newFence(), app.prepare("gavel_owner")
	standing(t, r.Commit, f, before, txn.StandingCommitted)
	standing(t, r.Commit, f, during, txn.StandingCommitted)
	recall(t, r, []participant.Branch{before}, txn.StandingGone)

	admin.run(onlyFinding(t, config(s), participant.LevelWarn, "this server shows its positions"))
	if hasMixedVote() {
		t.Error("a vote has a position without a timeline")
	}
	if ev := app.prepare("gavel_owner").Evidence; ev.Timeline != 1 || ev.LSN == 0 {
		t.Errorf("after the declaration is withdrawn, the evidence is %+v", ev)
	}
	standing(t, r.Commit, f, during, txn.StandingGone)
}

// After a restore, another transaction may have the number of a commit that is missing.
func TestManagedRecallProvesNoCommit(t *testing.T) {
	t.Parallel()
	s := startAurora(t)
	declareLossless(t, s)
	r, f, app := openResource(t, config(s)), newFence(), connect(t, s, "app")
	committed, rolledBack := app.prepare("gavel_owner"), app.prepare("gavel_owner")
	standing(t, r.Commit, f, committed, txn.StandingCommitted)
	standing(t, r.Rollback, f, rolledBack, txn.StandingRolledBack)
	recall(t, r, []participant.Branch{committed, rolledBack, app.prepare("gavel_owner")},
		txn.StandingGone, txn.StandingRolledBack, txn.StandingPrepared)
}

// The administrator of RDS cannot give the attribute REPLICATION.
func TestManagedHistoryFixNeedsNoSuperuser(t *testing.T) {
	t.Parallel()
	s := startRDS(t)
	err := s.Configure(t.Context(), map[string]string{"synchronous_standby_names": "nosuch",
		"synchronous_commit": "local"})
	if err != nil {
		t.Fatal(err)
	}
	await(t, "the setting", func() bool {
		return connect(t, s, "admin").run("SHOW synchronous_commit") == "local"
	})
	fix := onlyFinding(t, config(s), participant.LevelWarn, "history of a failover")
	connect(t, s, "admin").run(fix)
}

func TestManagedServerHoldsALosslessLog(t *testing.T) {
	t.Parallel()
	s := startAurora(t)
	log, err := pglog.Dial(pglog.Config{DSN: dsn(s, "admin")})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if _, err := log.Init(t.Context(), false); !errors.Is(err, pglog.ErrNoTimeline) {
		t.Errorf("a log that is not lossless: %v", err)
	}
	if _, err := log.Init(t.Context(), true); err != nil {
		t.Errorf("a lossless log: %v", err)
	}
}
