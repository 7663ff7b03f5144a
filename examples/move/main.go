// Command move moves a table from bank_a to bank_b while an application writes to it.
// docs/guides/move-a-table.md explains the steps. Both databases need the table:
//
//	CREATE TABLE stock (id bigint PRIMARY KEY, quantity bigint NOT NULL)
//
// Set GAVEL_ADDR, BANK_A and BANK_B, and run `go run ./examples/move STEP`:
//
//	old-only   the application before the move
//	old-first  the application with dual writes
//	copy       copies the older rows
//	compare    fails if the tables differ
//	new-first  the application with dual writes, reading from the new database
//	new-only   the application after the move, without gavel
//
// The application reads, updates and deletes random rows until it is stopped.
package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
)

func main() {
	if err := run(context.Background(), strings.Join(os.Args[1:], " ")); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	fmt.Println("ok")
}

func run(ctx context.Context, step string) error {
	oldPool, err := pgxpool.New(ctx, os.Getenv("BANK_A"))
	if err != nil {
		return err
	}
	defer oldPool.Close()
	newPool, err := pgxpool.New(ctx, os.Getenv("BANK_B"))
	if err != nil {
		return err
	}
	defer newPool.Close()
	switch step {
	case "old-only":
		return runApplication(ctx, oldPool, writeTo(oldPool))
	case "new-only":
		return runApplication(ctx, newPool, writeTo(newPool))
	}

	conn, err := remote.Dial(os.Getenv("GAVEL_ADDR"))
	if err != nil {
		return err
	}
	defer conn.Close()
	t := mirroredTable{client.New(conn), pgxtx.New("bank_a", oldPool), pgxtx.New("bank_b", newPool)}
	switch step {
	case "old-first":
		return runApplication(ctx, oldPool, t.write)
	case "copy":
		return t.copyRows(ctx)
	case "compare":
		return t.compare(ctx)
	case "new-first":
		t.leader, t.mirror = t.mirror, t.leader
		return runApplication(ctx, newPool, t.write)
	}
	return errors.New("usage: move old-only|old-first|copy|compare|new-first|new-only")
}

type writeFunc func(ctx context.Context, statement string, id int64) error

// writeTo writes to one database, without gavel.
func writeTo(pool *pgxpool.Pool) writeFunc {
	return func(ctx context.Context, statement string, id int64) error {
		_, err := pool.Exec(ctx, statement, id)
		return err
	}
}

// runApplication stands for your application. Each request reads one row, and then changes it.
func runApplication(ctx context.Context, reads *pgxpool.Pool, write writeFunc) error {
	for tick := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-tick {
		id, statement := rand.Int64N(1000), addSQL
		if rand.IntN(3) == 0 {
			statement = deleteSQL
		}
		var quantity int64
		err := reads.QueryRow(ctx, readSQL, id).Scan(&quantity)
		if err == nil || errors.Is(err, pgx.ErrNoRows) {
			err = write(ctx, statement, id)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			continue
		}
		fmt.Printf("wrote item %d, which had %d\n", id, quantity)
	}
	return ctx.Err()
}
