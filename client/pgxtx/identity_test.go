package pgxtx_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/txn"
)

// The coordinator never looks at an unregistered database, so it cannot roll a branch back there.
func TestUnregisteredDatabasePreparesNothing(t *testing.T) {
	exec(t, srvB, "CREATE DATABASE unregistered")
	t.Cleanup(func() {
		err := srvB.Exec(context.Background(), "postgres", "DROP DATABASE unregistered (FORCE)")
		if err != nil {
			t.Error(err)
		}
	})
	testdb.Exec(t, srvB, "unregistered",
		"CREATE TABLE acct AS SELECT 'bob' AS id, 100 AS bal; GRANT ALL ON acct TO app")
	bk, _ := realBank(t)
	bk.B = pgxtx.New("bank_b",
		newPool(t, srvB, func(c *pgxpool.Config) { c.ConnConfig.Database = "unregistered" }))
	for _, pay := range []func(context.Context) error{bk.Transfer, bk.QueueTransfer, bk.Transfer} {
		e := wantAborted(t, bk.Client.InTx(t.Context(), pay))
		if e.Resource != "bank_b" || e.Cause != txn.CauseIdentity || e.Retryable {
			t.Errorf("%+v", e)
		}
		const count = "SELECT count(*) FROM pg_prepared_xacts WHERE database = 'unregistered'"
		if scan[int](t, srvB, count) != 0 {
			t.Fatal("a branch stays prepared")
		}
		awaitNothingPrepared(bk)
	}
}
