// Command move moves a table from bank_a to bank_b while an application writes to it.
// docs/guides/move-a-table.md explains the steps. The old database has this table, and the new
// database starts without its last two constraints:
//
//	CREATE TABLE person (id bigserial PRIMARY KEY, email text NOT NULL, invited_by bigint,
//		visits int NOT NULL DEFAULT 0, seen_at timestamptz NOT NULL DEFAULT now(),
//		UNIQUE (email), FOREIGN KEY (invited_by) REFERENCES person)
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
// The application expects the persons 1 to 5, and serves random requests until it is stopped.
package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, strings.Join(os.Args[1:], " "))
	stop()
	if err != nil {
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
	t := mirroredTable{client: client.New(conn), leader: pgxtx.New("bank_a", oldPool),
		mirror: pgxtx.New("bank_b", newPool)}
	switch step {
	case "old-first":
		return runApplication(ctx, oldPool, t.write)
	case "copy":
		return t.copyRows(ctx)
	case "compare":
		return t.compare(ctx)
	case "new-first":
		return runApplication(ctx, newPool, t.switched().write)
	}
	return errors.New("usage: move old-only|old-first|copy|compare|new-first|new-only")
}

type writeFunc func(ctx context.Context, statement string, args ...any) error

// writeTo writes to one database, without gavel.
func writeTo(pool *pgxpool.Pool) writeFunc {
	return func(ctx context.Context, statement string, args ...any) error {
		_, err := pool.Exec(ctx, statement, args...)
		return err
	}
}

// runApplication stands for your application. When ctx ends, it finishes its current request.
func runApplication(ctx context.Context, reads *pgxpool.Pool, write writeFunc) error {
	for tick := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-tick {
		if err := serveRequest(context.WithoutCancel(ctx), reads, write); err != nil {
			fmt.Fprintln(os.Stderr, "request failed:", err)
		} else {
			fmt.Println("request served")
		}
	}
	return nil
}

// serveRequest counts a visit of a busy row, or invites or deletes the owner of an address.
func serveRequest(ctx context.Context, reads *pgxpool.Pool, write writeFunc) error {
	if rand.IntN(2) == 0 {
		return write(ctx, visitSQL, 1)
	}
	email := fmt.Sprintf("%d@example.org", rand.IntN(50))
	var id int64
	err := reads.QueryRow(ctx, findSQL, email).Scan(&id)
	if errors.Is(err, pgx.ErrNoRows) {
		return write(ctx, inviteSQL, 1+rand.IntN(5), email)
	} else if err != nil {
		return err
	}
	return write(ctx, deleteSQL, id)
}
