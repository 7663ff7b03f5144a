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

// With an idempotency key, a repeated request does not transfer the money again.
func Example_idempotencyKey() {
	poolA, poolB, c, done := exampleBank()
	defer done()
	bankA, bankB := pgxtx.New("bank_a", poolA), pgxtx.New("bank_b", poolB)
	transfer := func(ctx context.Context) error {
		fmt.Println("transferring")
		const add = `UPDATE acct SET bal = bal + $1 WHERE id = $2`
		if _, err := bankA.Exec(ctx, add, -30, "alice"); err != nil {
			return err
		}
		_, err := bankB.Exec(ctx, add, 30, "bob")
		return err
	}
	key := client.IdempotencyKey("shop/order-4711", []byte(`{"amount": 30}`))
	for range 2 {
		fmt.Println(c.InTx(context.Background(), transfer, key, client.Retry(3)))
	}
	// Output:
	// transferring
	// <nil>
	// <nil>
}

// The function's error rolls the transaction back. InTx wraps that error.
func Example_rollback() {
	poolA, _, c, done := exampleBank()
	defer done()
	bankA, errFrozen := pgxtx.New("bank_a", poolA), errors.New("the account is frozen")
	ctx := context.Background()
	err := c.InTx(ctx, func(ctx context.Context) error {
		if _, err := bankA.Exec(ctx, `UPDATE acct SET bal = 0 WHERE id = 'alice'`); err != nil {
			return err
		}
		return errFrozen
	})
	fmt.Println(errors.Is(err, errFrozen))
	var alice int
	err = poolA.QueryRow(ctx, `SELECT bal FROM acct WHERE id = 'alice'`).Scan(&alice)
	fmt.Println(alice, err)
	// Output:
	// true
	// 100 <nil>
}

// ReadTx never sees half of a transfer, so the total is right while transfers run.
func Example_consistentRead() {
	poolA, poolB, c, done := exampleBank()
	defer done()
	bankA, bankB := pgxtx.New("bank_a", poolA), pgxtx.New("bank_b", poolB)
	var a, b int
	err := c.ReadTx(context.Background(), func(ctx context.Context) error {
		const sum = `SELECT sum(bal) FROM acct`
		return errors.Join(bankA.QueryRow(ctx, sum).Scan(&a), bankB.QueryRow(ctx, sum).Scan(&b))
	}, bankA, bankB)
	fmt.Println(a+b, err)
	// Output:
	// 400 <nil>
}

// Queued statements are sent with the commit. A missing account rolls the transfer back.
func ExampleDB_QueueExactly() {
	poolA, poolB, c, done := exampleBank()
	defer done()
	bankA, bankB := pgxtx.New("bank_a", poolA), pgxtx.New("bank_b", poolB)
	for _, payee := range []string{"bob", "nobody"} {
		err := c.InTx(context.Background(), func(ctx context.Context) error {
			const add = `UPDATE acct SET bal = bal + $1 WHERE id = $2`
			return errors.Join(bankA.QueueExactly(ctx, 1, add, -30, "alice"),
				bankB.QueueExactly(ctx, 1, add, 30, payee))
		})
		if aborted, ok := errors.AsType[*client.AbortedError](err); ok {
			fmt.Println(payee, "was refused by", aborted.Resource)
		} else {
			fmt.Println(payee, err)
		}
	}
	// Output:
	// bob <nil>
	// nobody was refused by bank_b
}
