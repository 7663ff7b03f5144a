//go:build integration || soak

package sql_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestDeadlockOverDatabasesEnds: of two requests that wait for each other in different databases,
// one is rolled back and says why, and the other commits. One database is reached through its
// participant.
func TestDeadlockOverDatabasesEnds(t *testing.T) {
	c := coordinator(t, participant(t, "bank_b", t.TempDir(), testmain.ReservedAddr(t)))
	before := [2]int64{balance(t, "bank_a"), balance(t, "bank_b")}
	gate, err := pgx.Connect(t.Context(), url("bank_a", "postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer gate.Close(t.Context())
	ask := func(sql string) (n int) {
		if err := gate.QueryRow(t.Context(), sql).Scan(&n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	ask("SELECT 1 FROM pg_advisory_lock(42)")

	// Each request has its first row when it comes to the gate.
	const request = `{"timeout": "60s", "statements": [{"resource": "%s", "sql": "%s"},
		{"resource": "bank_a", "sql": "SELECT pg_advisory_xact_lock_shared(42)"},
		{"resource": "%s", "sql": "%s"}]}`
	var codes [2]int
	var texts [2]string
	var join sync.WaitGroup
	for i, body := range []string{
		fmt.Sprintf(request, "bank_a", debit, "bank_b", credit),
		fmt.Sprintf(request, "bank_b", credit, "bank_a", debit),
	} {
		join.Go(func() { codes[i], texts[i] = post(t, c, body) })
	}
	await(t, "both are at the gate", func() bool {
		return ask("SELECT count(*) FROM pg_locks WHERE objid = 42 AND NOT granted") == 2
	})
	ask("SELECT pg_advisory_unlock(42)::int")
	join.Wait()
	lost := 0
	if codes[0] == http.StatusOK {
		lost = 1
	}
	if codes[1-lost] != http.StatusOK || codes[lost] == http.StatusOK ||
		!strings.Contains(texts[lost], "deadlock over several databases; ") ||
		!strings.Contains(texts[lost], "40P01") {
		t.Errorf("%v\n%s\n%s", codes, texts[0], texts[1])
	}
	if a, b := balance(t, "bank_a"), balance(t, "bank_b"); a != before[0]-30 || b != before[1]+30 {
		t.Errorf("balances %d and %d after %v", a, b, before)
	}
}
