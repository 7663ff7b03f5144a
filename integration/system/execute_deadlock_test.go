//go:build integration || soak

package system

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestDeadlockOverDatabasesEnds: of two requests that wait for each other in different databases,
// one is rolled back and says why, and the other commits. One database is reached through its
// participant.
func TestDeadlockOverDatabasesEnds(t *testing.T) {
	t.Parallel()
	r, c := startExecutor(t, nil)

	gate := connect(t, r.Databases[0].AdminURL())
	ask := func(sql string) (n int) {
		must(t, gate.QueryRow(t.Context(), sql).Scan(&n))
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
		fmt.Sprintf(request, "bank_a", debit30SQL, "bank_b", credit30SQL),
		fmt.Sprintf(request, "bank_b", credit30SQL, "bank_a", debit30SQL),
	} {
		join.Go(func() { codes[i], texts[i] = executeJSON(t, c, body) })
	}
	testmain.Await(t, "both are at the gate", func() bool {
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
	wantChanges(t, r, -30, 30)
}
