//go:build integration || soak

package clients

import (
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// nameUnusedDatabase names both banks during an outage of the second.
const nameUnusedDatabase = `
import sys, gavel, psycopg
url, a, b, account = sys.argv[1:]
def debit(tx):
    tx.join("bank_a", psycopg.connect(a)).execute(
        "UPDATE acct SET bal = bal - 30 WHERE id = %s", [account])
with gavel.Client(url.split(","), connect_timeout=60) as client:
    client.run(debit, "bank_a", "bank_b", retries=0)
    try:
        with client.transaction("bank_a", "bank_b") as tx:
            debit(tx)
            tx.join("bank_b", psycopg.connect(b))
    except gavel.Refused as error:
        print(error.reason, error.retryable)
`

func TestPythonOutageRefusesOnlyRealUse(t *testing.T) {
	t.Parallel()
	w, dir := newWorld(t), copyClient(t, t.TempDir(), pythonClient)
	python := languages.PythonEnvironment(t, root)
	check := func(c *trial) {
		for _, method := range []string{"BeginTransaction", "EnlistBranch"} {
			c.intercept(method, func(x *exchange) {
				if names, _ := x.request["resources"].([]any); slices.Contains(names, any(bankB)) {
					refuseForOutage(x)
				}
			})
		}
		got := languages.Output(t, "env", pythonPath(dir), python, "-c", nameUnusedDatabase,
			strings.Join(c.front.urls, ","), dsn(w.direct, bankA), dsn(w.direct, bankB), c.account)
		if !strings.Contains(got, "RESOURCE_UNAVAILABLE True") {
			c.errorf("the use of the database ended with %q, want a retryable refusal", got)
		}
		c.expectChanges(-30, 0)
	}
	c := w.newTrial(pythonClient.libraries[0], nil, &party{size: 1}, hang)
	if err := c.try(behaviour{check: check}); err != nil {
		t.Fatal(err)
	}
}
