package sqltx_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// exampleBank opens two pools, and a coordinator within this process.
func exampleBank() (poolA, poolB *sql.DB, c *client.Client, done func()) {
	ctx := context.Background()
	a, b := banktest.Rig.Databases[0], banktest.Rig.Databases[1]
	coord, err := banktest.Rig.OpenEmbedded(ctx)
	if err != nil {
		panic(err)
	}
	const refill = `TRUNCATE acct; INSERT INTO acct VALUES ('alice', 100), ('bob', 100)`
	if err := errors.Join(a.Exec(ctx, refill), b.Exec(ctx, refill),
		rig.AwaitResources(ctx, coord, a.Name, b.Name)); err != nil {
		panic(err)
	}
	poolA, poolB = stdlib.OpenDBFromPool(a.Pool), stdlib.OpenDBFromPool(b.Pool)
	return poolA, poolB, client.New(coord), func() {
		if err := errors.Join(poolA.Close(), poolB.Close(), coord.Close()); err != nil {
			panic(err)
		}
	}
}

// A transfer between two pools of database/sql.
func ExampleNew() {
	poolA, poolB, c, done := exampleBank()
	defer done()
	bankA := sqltx.New("bank_a", poolA, sqltx.PostgreSQL)
	bankB := sqltx.New("bank_b", poolB, sqltx.PostgreSQL)
	var alice, bob int
	err := c.InTx(context.Background(), func(ctx context.Context) error {
		const add = `UPDATE acct SET bal = bal + $1 WHERE id = $2 RETURNING bal`
		if err := bankA.QueryRowContext(ctx, add, -30, "alice").Scan(&alice); err != nil {
			return err
		}
		return bankB.QueryRowContext(ctx, add, 30, "bob").Scan(&bob)
	})
	fmt.Println(alice, bob, err)
	// Output:
	// 70 130 <nil>
}

// A library that needs a *sql.DB gets the result of Open. Its own transaction becomes a savepoint,
// so its commit is undone if the outer transaction fails.
func ExampleOpen() {
	pool, _, c, done := exampleBank()
	defer done()
	db := sqltx.Open(sqltx.New("bank_a", pool, sqltx.PostgreSQL))
	defer db.Close()
	ctx, errLater := context.Background(), errors.New("a later step has failed")
	err := c.InTx(ctx, func(ctx context.Context) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, `UPDATE acct SET bal = 0`); err != nil {
			return errors.Join(err, tx.Rollback())
		}
		if err := tx.Commit(); err != nil {
			return err
		}
		return errLater
	})
	fmt.Println(errors.Is(err, errLater))
	var alice int
	err = pool.QueryRowContext(ctx, `SELECT bal FROM acct WHERE id = 'alice'`).Scan(&alice)
	fmt.Println(alice, err)
	// Output:
	// true
	// 100 <nil>
}
