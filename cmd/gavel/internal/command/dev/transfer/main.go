// Command transfer moves 30 from alice at bank_a to bob at bank_b: both databases change, or none.
// It takes their addresses, and the coordinator's, from the variables that gavel dev prints.
// "gavel dev --go-dir DIR" writes it with a go.mod that uses your clone of gavel.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
)

func main() {
	for _, bank := range []string{"BANK_A", "BANK_B"} {
		if !strings.HasPrefix(os.Getenv(bank), "postgres") {
			log.Fatal(bank + " must be a PostgreSQL URL: paste the export lines that gavel dev " +
				"prints. For the embedded stores, use the program of gavel dev --kv --go.")
		}
	}
	ctx := context.Background()
	conn := must(remote.Dial(os.Getenv("GAVEL_ADDR")))
	poolA := must(pgxpool.New(ctx, os.Getenv("BANK_A")))
	poolB := must(pgxpool.New(ctx, os.Getenv("BANK_B")))
	var a, b int

	c := client.New(conn)
	bankA, bankB := pgxtx.New("bank_a", poolA), pgxtx.New("bank_b", poolB)
	err := c.InTx(ctx, func(ctx context.Context) error {
		const debit = `UPDATE acct SET bal = bal - $1 WHERE id = $2 RETURNING bal`
		if err := bankA.QueryRow(ctx, debit, 30, "alice").Scan(&a); err != nil {
			return err
		}
		const credit = `UPDATE acct SET bal = bal + $1 WHERE id = $2 RETURNING bal`
		return bankB.QueryRow(ctx, credit, 30, "bob").Scan(&b)
	})

	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("committed: alice has %d, bob has %d\n", a, b)
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
