//go:build integration || soak

package operations_test

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

func TestCheckWithoutTheRightIsSkipped(t *testing.T) {
	srv := startSoundServer(t)
	t.Setenv("BANK", srv.DSN("postgres")+"&user=gavel&gavel_owner_role=gavel_owner")
	for _, c := range []struct{ seed, cure, says string }{
		{"REVOKE SELECT ON cron.job FROM gavel", "GRANT SELECT ON cron.job TO gavel",
			"may not read cron.job"},
		{"ALTER TABLE cron.job ENABLE ROW LEVEL SECURITY",
			"ALTER TABLE cron.job DISABLE ROW LEVEL SECURITY", "sees only its own"},
	} {
		execEach(t, srv, c.seed)
		found := diagnose(t, "--resource", "bank=env:BANK")
		execEach(t, srv, c.cure)
		if len(found) != 1 || found[0].Level != "skip" || !strings.Contains(found[0].What, c.says) {
			t.Errorf("%s: %+v", c.seed, found)
		}
	}
}

// TestPendingRestartIsNoAdviceOfALowerValue: a superuser sees the new value at once, and another
// role sees after a reload that there is one.
func TestPendingRestartIsNoAdviceOfALowerValue(t *testing.T) {
	s := testdb.StartPostgres(t, pghost.Config{Name: "pending", Settings: map[string]string{
		"max_connections": "20", "max_prepared_transactions": "0"}})
	slots := func(role string) finding {
		t.Setenv("BANK", clitest.URLAs(s, role, "postgres"))
		for _, f := range diagnose(t, "--resource", "bank=env:BANK") {
			if strings.Contains(f.What, "max_prepared_transactions is 0") {
				return f
			}
		}
		return finding{}
	}
	want := func(role, what, fix string) {
		t.Helper()
		if f := slots(role); f.Level != "FAIL" || !strings.Contains(f.What, what) ||
			!strings.HasPrefix(f.Fix, fix) {
			t.Errorf("%s: %+v", role, f)
		}
	}
	const set = "ALTER SYSTEM SET max_prepared_transactions = "
	testdb.Exec(t, s, "postgres", "CREATE ROLE gavel LOGIN", set+"5")
	want("postgres", "restart pending: max_prepared_transactions becomes 5", set+"20;")
	testdb.Exec(t, s, "postgres", set+"200")
	want("postgres", "restart pending: max_prepared_transactions becomes 200", "restart,")
	want("gavel", "a restart may be pending", set+"20; SELECT pg_reload_conf();")
	testdb.Exec(t, s, "postgres", "SELECT pg_reload_conf()")
	clitest.Eventually(t, "the server has reloaded", func() bool {
		return strings.Contains(slots("gavel").What, "restart pending")
	})
	want("gavel", "restart pending", "restart,")
}
