// Command group makes a hundred concurrent transfers of 1 from alice to bob, which share a few
// transactions. It reads GAVEL_ADDR, BANK_A and BANK_B, as `gavel dev` prints them.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"sync"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	poolA, errA := pgxpool.New(ctx, os.Getenv("BANK_A"))
	poolB, errB := pgxpool.New(ctx, os.Getenv("BANK_B"))
	conn, err := remote.Dial(os.Getenv("GAVEL_ADDR"))
	if err := errors.Join(errA, errB, err); err != nil {
		return err
	}
	defer poolA.Close()
	defer poolB.Close()
	defer conn.Close()
	return payOften(ctx, client.New(conn), pgxtx.New("bank_a", poolA), pgxtx.New("bank_b", poolB))
}

func payOften(ctx context.Context, c *client.Client, bankA, bankB *pgxtx.DB) error {
	group := pgxtx.NewGroup(c, []*pgxtx.DB{bankA, bankB}, pgxtx.GroupConfig{}) // callers share it

	transfer := func(from, to string, amount int) (fromHas int64, err error) {
		const debit = `UPDATE acct SET bal = bal - $1 WHERE id = $2 AND bal >= $1 RETURNING bal`
		var m pgxtx.Member
		m.QueueExactly(bankA, 1, debit, amount, from).Scan(&fromHas)
		m.QueueExactly(bankB, 1, `UPDATE acct SET bal = bal + $1 WHERE id = $2`, amount, to)
		err = group.Do(ctx, &m)
		return fromHas, err
	}

	errs := make([]error, 100)
	var callers sync.WaitGroup
	for i := range errs {
		callers.Go(func() {
			var left int64
			if left, errs[i] = transfer("alice", "bob", 1); errs[i] == nil {
				fmt.Println("alice has", left)
			}
		})
	}
	callers.Wait()
	return errors.Join(errs...)
}
