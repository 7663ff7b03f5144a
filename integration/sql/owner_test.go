//go:build integration || soak

package sql_test

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestGrantLost: no statement is told committed whose branch the coordinator's role cannot finish.
// When a grant is missing the transaction is rolled back, at the coordinator's own sessions and at
// those of a participant, and the error has the GRANT to run.
func TestGrantLost(t *testing.T) {
	c := coordinator(t, participant(t, "bank_b", t.TempDir(), testmain.ReservedAddr(t)))
	before := balance(t, "bank_a")
	// Little of it, because other tests need the money.
	const gain, loss = "update acct set bal = bal + 1", "update acct set bal = bal - 1"
	transfer := []string{"exec", "--coordinator=" + c.GRPC, "--expect", "1,1", "bank_a", gain,
		"bank_b", loss}
	admin := func(sql string) {
		t.Helper()
		if err := shared.server.Exec(t.Context(), "postgres", sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
	defer admin("GRANT gavel_owner TO app, gavel")
	for n, role := range []string{"gavel", "app"} {
		// The sessions of the first round are kept, and used again in the second.
		if code, out := gavel(t, transfer...); code != 0 {
			t.Fatalf("exit code %d: %s", code, out)
		}
		admin("REVOKE gavel_owner FROM " + role)
		code, out := gavel(t, transfer...)
		grant := `GRANT "gavel_owner" TO "` + role + `"`
		if code != 6 || !strings.Contains(out, "run: "+grant) {
			t.Errorf("without the grant to %s: exit code %d: %s", role, code, out)
		}
		await(t, "nothing is prepared", func() bool { return prepared(t) == 0 })
		if got := balance(t, "bank_a"); got != before+int64(n+1) {
			t.Errorf("without the grant to %s the balance went from %d to %d", role, before, got)
		}
		admin(grant)
	}
	if code, out := gavel(t, transfer...); code != 0 {
		t.Errorf("with all grants: exit code %d: %s", code, out)
	}
}
