package postgres_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// findings are the checks that are not ok.
func findings(t *testing.T, c postgres.Config) []participant.Check {
	t.Helper()
	r, err := postgres.New(c)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	d, err := r.Describe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var found []participant.Check
	for _, check := range d.Checks {
		if check.Level != participant.LevelOK {
			found = append(found, check)
		}
	}
	return found
}

// Each fault is made at a real server, found, and gone after its fix was pasted.
func TestDescribeFindsFaultsAndTheirFixesWork(t *testing.T) {
	s := testdb.StartPostgres(t, pghost.Config{Name: "faulty", Settings: map[string]string{
		"max_connections": "20", "max_prepared_transactions": "1", "fsync": "off"}})
	admin := connect(t, s, "postgres")
	admin.run("CREATE ROLE gavel LOGIN")
	admin.run("BEGIN; SELECT pg_current_xact_id(); PREPARE TRANSACTION 'theirs'")
	found := findings(t, config(s))
	var whats []string
	for _, f := range found {
		whats = append(whats, f.What)
	}
	all := strings.Join(whats, "\n")
	for _, want := range []string{"1 of 1 prepared slots", "fsync is off",
		"gavel_owner does not exist", "failed"} {
		if !strings.Contains(all, want) {
			t.Errorf("not found: %s, in\n%s", want, all)
		}
	}
	for _, f := range found {
		// Each statement by itself, since ALTER SYSTEM cannot share a message with others.
		for sql := range strings.SplitSeq(f.Fix, ";") {
			if sql, _, _ = strings.Cut(sql, "--"); strings.TrimSpace(sql) != "" &&
				!strings.HasPrefix(sql, "gavel doctor") {
				admin.run(sql)
			}
		}
	}
	// The server's own file said so too, and ALTER SYSTEM only wins where it sets something.
	if err := s.Configure(t.Context(), map[string]string{"fsync": "on"}); err != nil {
		t.Fatal(err)
	}
	restart(t, s)
	left := findings(t, config(s))
	if len(left) != 1 || !strings.Contains(left[0].What, "only role gavel may take") {
		t.Fatalf("after the fixes, and without an application: %+v", left)
	}
	connect(t, s, "postgres").run("CREATE ROLE app LOGIN; " +
		strings.Replace(left[0].Fix, "APP", "app", 1))
	if left := findings(t, config(s)); len(left) != 0 {
		t.Errorf("after the fixes: %+v", left)
	}
	c := config(s)
	c.OwnerRole = "postgres"
	left = findings(t, c)
	if len(left) != 2 || !strings.Contains(left[0].What, "may not take") ||
		!strings.Contains(left[1].What, "42501") {
		t.Errorf("an owner role that may not be taken: %+v", left)
	}
}

func TestDescribeLeavesNothing(t *testing.T) {
	admin := connect(t, srv, "postgres")
	const count = "SELECT count(*) FROM pg_prepared_xacts"
	before := admin.run(count)
	if found := findings(t, config(srv)); len(found) != 0 {
		t.Errorf("a good set-up has findings: %+v", found)
	}
	if after := admin.run(count); after != before {
		t.Errorf("%s prepared transactions, then %s", before, after)
	}
}

// A probe that waited for a standby that is away would outlive its session, and the commit of a
// restart after it.
func TestDescribeDoesNotWaitForAStandby(t *testing.T) {
	s := lonely(t)
	admin := connect(t, s, "postgres")
	const count = "SELECT count(*) FROM pg_prepared_xacts"
	before := admin.run(count)
	c := config(s)
	c.DSN += "&synchronous_commit=on"
	for _, f := range findings(t, c) {
		if f.Level == participant.LevelFail {
			t.Errorf("%+v", f)
		}
		if strings.Contains(f.What, "history") {
			// A standby is expected, and what it will have been told is not for this role.
			admin.run(f.Fix)
		}
	}
	if after := admin.run(count); after != before {
		t.Errorf("%s prepared transactions, then %s", before, after)
	}
	if found := findings(t, c); len(found) != 0 {
		t.Errorf("after the fix: %+v", found)
	}
	admin.run("ALTER ROLE gavel NOREPLICATION")
}

// A probe whose process was killed holds a slot and keeps VACUUM from its work.
func TestListingRemovesOldProbes(t *testing.T) {
	admin := connect(t, srv, "postgres")
	const count = "SELECT count(*) FROM pg_prepared_xacts WHERE gid LIKE 'gavelprobe.%'"
	alive := fmt.Sprintf("gavelprobe.%d.2", admin.PID())
	for _, name := range []string{"gavelprobe.1.2", alive} {
		admin.run("BEGIN; SET LOCAL ROLE gavel_owner; SELECT pg_current_xact_id(); " +
			"PREPARE TRANSACTION '" + name + "'")
	}
	r, f := openResource(t, config(srv)), newFence()
	if _, err := r.List(t.Context(), f); err != nil {
		t.Fatal(err)
	}
	if left := admin.run(count); left != "1" {
		t.Errorf("%s probes are left; one session lives", left)
	}
	admin.run("ROLLBACK PREPARED '" + alive + "'")
}

func TestDescribeWithoutOwnerRole(t *testing.T) {
	c := config(srv)
	c.OwnerRole = ""
	found := findings(t, c)
	if len(found) != 1 || found[0].Level != participant.LevelWarn ||
		!strings.Contains(found[0].Fix, "CREATE ROLE") {
		t.Errorf("%+v", found)
	}
	c.DSN = dsn(srv, "postgres")
	if found := findings(t, c); len(found) != 0 {
		t.Errorf("a superuser needs none: %+v", found)
	}
}

// A managed server is known by the role that its customers get.
func TestDescribeKnowsManagedServers(t *testing.T) {
	admin := connect(t, lonely(t), "postgres")
	admin.run("CREATE ROLE rds_superuser")
	defer admin.run("DROP ROLE rds_superuser")
	admin.run("ALTER SYSTEM SET full_page_writes = off")
	admin.run("SELECT pg_reload_conf()")
	defer admin.run("SELECT pg_reload_conf()")
	defer admin.run("ALTER SYSTEM RESET full_page_writes")
	await(t, "the setting", func() bool { return admin.run("SHOW full_page_writes") == "off" })
	fixes := ""
	for _, f := range findings(t, config(lonely(t))) {
		fixes += f.Fix + "\n"
	}
	if !strings.Contains(fixes, "reset full_page_writes in the DB parameter group") {
		t.Errorf("the fix is not for this server:\n%s", fixes)
	}
}
