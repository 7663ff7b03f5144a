//go:build integration || soak

package released

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// TestStoredGroupKeys: a request that a release has committed in a group does not run again, and
// its key is refused with other statements.
func TestStoredGroupKeys(t *testing.T) {
	stored{
		file: "groups.sql",
		make: func(t *testing.T) string {
			setup := strings.Join(pgbranch.OutboxSchema("gavel", "app"), ";\n") +
				"; CREATE TABLE sale (item text); GRANT ALL ON sale TO app"
			a, b := newDatabase(t, setup), newDatabase(t, setup)
			executeInGroups(t, a, b, "old apples")
			return "-- a --\n" + dumpPostgres(t, a) + "-- b --\n" + dumpPostgres(t, b)
		},
		tell: func(t *testing.T, store string) string {
			const renew = "UPDATE gavel.received SET at = now()" // Keys expire after 8 days.
			a, b := newDatabase(t, files(store)["a"]+renew), newDatabase(t, files(store)["b"]+renew)
			return executeInGroups(t, a, b, "old apples", "old pears", "new apples")
		},
		damage: []planted{{"-- b --", "TRUNCATE gavel.received;\n-- b --", "old apples was"}},
	}.check(t)
}

// executeInGroups sends requests, each a key and an item, and counts the rows after each.
func executeInGroups(t *testing.T, a, b string, requests ...string) (result string) {
	var args []string
	for name, dsn := range map[string]string{"a": a, "b": b} {
		args = append(args, "--execute", name+"="+dsn+"&user=app",
			"--resource", name+"="+dsn+"&user=gavel&gavel_owner_role=gavel_owner")
	}
	address := coordinate(t, nil, args...)
	awaitReady(t, address)
	for _, request := range requests {
		key, item, _ := strings.Cut(request, " ")
		body := fmt.Sprintf(`{"group": true, "idempotencyKey": %q, "statements": [
			{"resource": "a", "sql": "INSERT INTO sale VALUES ($1)", "args": [{"text": %q}]},
			{"resource": "b", "sql": "INSERT INTO sale VALUES ('')", "expectRows": 1}]}`, key, item)
		status, _ := send(t, http.MethodPost,
			address+"/gavel.v1.TransactionService/ExecuteTransaction", body)
		result += fmt.Sprintf("%s = status %d, rows %d and %d\n", request, status,
			execute(t, dial(t, a), "TABLE sale"), execute(t, dial(t, b), "TABLE sale"))
	}
	return result
}
