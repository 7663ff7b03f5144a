package pgxtx_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// exampleBank opens what the examples need: two pools, and a coordinator within this process.
func exampleBank() (poolA, poolB *pgxpool.Pool, c *client.Client, done func()) {
	ctx := context.Background()
	a, b := banktest.Rig.Databases[0], banktest.Rig.Databases[1]
	coord, err := banktest.Rig.OpenEmbedded(ctx)
	if err != nil {
		panic(err)
	}
	const refill = `TRUNCATE acct; INSERT INTO acct VALUES ('alice', 100), ('bob', 100)`
	err = errors.Join(a.Exec(ctx, refill), b.Exec(ctx, refill),
		rig.AwaitResources(ctx, coord, a.Name, b.Name))
	if err != nil {
		panic(err)
	}
	return a.Pool, b.Pool, client.New(coord), func() {
		if err := coord.Close(); err != nil {
			panic(err)
		}
	}
}

// A transfer between two databases: both sides, or none.
func ExampleNew() {
	poolA, poolB, c, done := exampleBank()
	defer done()
	bankA, bankB := pgxtx.New("bank_a", poolA), pgxtx.New("bank_b", poolB)
	transfer := func(ctx context.Context, amount int) error {
		return c.InTx(ctx, func(ctx context.Context) error {
			_, err := bankA.Exec(ctx, `UPDATE acct SET bal = bal - $1 WHERE id = 'alice'`, amount)
			if err != nil {
				return err
			}
			_, err = bankB.Exec(ctx, `UPDATE acct SET bal = bal + $1 WHERE id = 'bob'`, amount)
			return err
		}, client.Name("transfer"), client.Retry(3))
	}
	ctx := context.Background()
	for _, amount := range []int{30, 1000} {
		err := transfer(ctx, amount)
		aborted, rolledBack := errors.AsType[*client.AbortedError](err)
		switch {
		case err == nil:
			fmt.Println(amount, "moved")
		case errors.Is(err, client.ErrInDoubt):
			fmt.Println(amount, "unknown: ask again with Await", client.IDOf(err))
		case rolledBack:
			fmt.Println(amount, "not moved, SQLSTATE", aborted.SQLState)
		}
	}
	var alice, bob int
	_ = poolA.QueryRow(ctx, `SELECT bal FROM acct WHERE id = 'alice'`).Scan(&alice)
	_ = poolB.QueryRow(ctx, `SELECT bal FROM acct WHERE id = 'bob'`).Scan(&bob)
	fmt.Println(alice, bob)
	// Output:
	// 30 moved
	// 1000 not moved, SQLSTATE 23514
	// 70 130
}

// A savepoint undoes a part of the work at one database, errors included.
func ExampleDB_Tx() {
	poolA, _, c, done := exampleBank()
	defer done()
	bankA := pgxtx.New("bank_a", poolA)
	ctx := context.Background()
	err := c.InTx(ctx, func(ctx context.Context) error {
		branch, err := bankA.Tx(ctx)
		if err != nil {
			return err
		}
		// pgx rolls back to the savepoint if the function returns an error.
		_ = pgx.BeginFunc(ctx, branch, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, `INSERT INTO acct VALUES ('alice', 0)`) // a duplicate
			return err
		})
		_, err = bankA.Exec(ctx, `UPDATE acct SET bal = bal + 1 WHERE id = 'alice'`)
		return err
	})
	var alice int
	_ = poolA.QueryRow(ctx, `SELECT bal FROM acct WHERE id = 'alice'`).Scan(&alice)
	fmt.Println(err, alice)
	// Output:
	// <nil> 101
}
