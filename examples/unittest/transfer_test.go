// Package unittest shows how an application tests its transactions with gaveltest.
package unittest

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

func transfer(ctx context.Context, c *client.Client, from, to *pgxtx.DB, amount int) error {
	return c.InTx(ctx, func(ctx context.Context) error {
		if _, err := from.Exec(ctx, `UPDATE acct SET bal = bal - $1`, amount); err != nil {
			return err
		}
		_, err := to.Exec(ctx, `UPDATE acct SET bal = bal + $1`, amount)
		return err
	})
}

func TestTransferIsAtomic(t *testing.T) {
	poolA, resourceA := openBank(t, "bank_a", newDatabase(t))
	poolB, resourceB := openBank(t, "bank_b", newDatabase(t))
	g := gaveltest.New(t, resourceA, resourceB)
	c, bankA, bankB := client.New(g), pgxtx.New("bank_a", poolA), pgxtx.New("bank_b", poolB)

	if err := transfer(t.Context(), c, bankA, bankB, 30); err != nil {
		t.Fatal(err)
	}
	g.FailNext(gaveltest.Prepare, "bank_b")
	err := transfer(t.Context(), c, bankA, bankB, 5)
	if _, aborted := errors.AsType[*client.AbortedError](err); !aborted {
		t.Fatalf("got %v, want a rollback", err)
	}

	g.Settle()
	for pool, want := range map[*pgxpool.Pool]int{poolA: 70, poolB: 130} {
		var got int
		err := pool.QueryRow(t.Context(), `SELECT bal FROM acct`).Scan(&got)
		if err != nil || got != want {
			t.Errorf("balance %d, want %d (%v)", got, want, err)
		}
	}
}

func openBank(t *testing.T, name, url string) (*pgxpool.Pool, gaveltest.Resource) {
	t.Helper()
	pool, err := pgxpool.New(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	if _, err := pool.Exec(t.Context(), `CREATE TABLE acct AS SELECT 100 AS bal`); err != nil {
		t.Fatal(err)
	}
	adapter, err := postgres.Open(t.Context(), postgres.Config{Name: name, DSN: url})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { adapter.Close() })
	return pool, gaveltest.Of(name, adapter)
}

// newDatabase returns the URL of an empty database. Replace it with your own fixture.
func newDatabase(t *testing.T) string {
	t.Helper()
	return testdb.StartPostgres(t, pghost.Config{}).DSN("postgres")
}
