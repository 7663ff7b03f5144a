//go:build integration || soak

package system

import (
	"context"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

const (
	debitOneSQL  = "UPDATE account SET balance = balance - 1 WHERE id = 0"
	creditOneSQL = "UPDATE account SET balance = balance + 1 WHERE id = 0"
	// openingSum is the sum of the balances in a new database.
	openingSum = rig.Accounts * rig.Balance
)

// execSQL runs statements as the superuser.
func execSQL(t *testing.T, d *rig.Database, statements ...string) {
	t.Helper()
	must(t, d.Exec(t.Context(), statements...))
}

func connect(t *testing.T, url string) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), url)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) }) // The server may be gone.
	return conn
}

func newPool(t *testing.T, url string) *pgxpool.Pool {
	t.Helper()
	pool, err := pgxpool.New(context.Background(), url)
	must(t, err)
	t.Cleanup(pool.Close)
	return pool
}

// prepareBranch prepares a statement without the SDK. The role owns the branch.
func prepareBranch(t *testing.T, url, role string, name txn.Name, statement string) {
	t.Helper()
	_, err := connect(t, url).Exec(t.Context(), fmt.Sprintf(
		"BEGIN; %s; SET LOCAL ROLE %s; PREPARE TRANSACTION '%s'", statement, role, name))
	must(t, err)
}

// wantChanges checks by how much the balances of the first databases have changed.
func wantChanges(t *testing.T, r *rig.Rig, changes ...int) {
	t.Helper()
	for i, want := range changes {
		if got := rig.Value[int](t, r.Databases[i], rig.SumSQL) - openingSum; got != want {
			t.Errorf("the balance at %s has changed by %d, want %d", r.Names()[i], got, want)
		}
	}
}

func countTransfers(t *testing.T, d *rig.Database) int {
	t.Helper()
	return rig.Value[int](t, d, "SELECT count(*) FROM ledger")
}

func countPrepared(t *testing.T, d *rig.Database) int {
	t.Helper()
	names, err := d.ListPrepared(context.Background())
	must(t, err)
	return len(names)
}

// countSessions counts the sessions whose application_name matches a pattern of LIKE.
func countSessions(t *testing.T, d *rig.Database, pattern string) int {
	t.Helper()
	return rig.Value[int](t, d, `SELECT count(*) FROM pg_stat_activity
		WHERE datname = current_database() AND application_name LIKE $1`, pattern)
}

// awaitSessionsEnded waits until the servers have ended the sessions of a log.
func awaitSessionsEnded(t *testing.T, log txn.LogID, databases ...*rig.Database) {
	t.Helper()
	for _, d := range databases {
		testmain.Await(t, "the sessions have ended", func() bool {
			return countSessions(t, d, "gavel/"+log.String()+"/%") == 0
		})
	}
}

// awaitLedgerUnlocked waits until no session or prepared branch can still add a row to a ledger.
func awaitLedgerUnlocked(t *testing.T, r *rig.Rig) {
	t.Helper()
	for _, d := range r.Databases {
		testmain.Await(t, "nothing is prepared or running at "+d.Name, func() bool {
			return rig.Value[int](t, d, `SELECT count(*) FROM pg_locks JOIN pg_database d
				ON d.oid = database WHERE relation = 'ledger'::regclass
				AND datname = current_database()`) == 0 && countPrepared(t, d) == 0
		})
	}
}
