// Command leader runs on several machines, of which one at a time works: it counts ten times a
// second in a database. If it dies or is paused, another one goes on within seconds; after a pause
// within a transaction, when that has used up its client.Timeout.
//
//	export GAVEL_ADDR=127.0.0.1:7440 BANK_A=postgres://…
//	go run ./examples/leader one
//	go run ./examples/leader two        # in another terminal
//
// The coordinator knows the database as bank_a. It was set up by gavel init fence, and has a table
//
//	CREATE TABLE tick (n bigint PRIMARY KEY, leader text NOT NULL)
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: leader NAME")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1]); err != nil && ctx.Err() == nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, name string) error {
	pool, err := pgxpool.New(ctx, os.Getenv("BANK_A"))
	if err != nil {
		return err
	}
	defer pool.Close()
	conn, err := remote.Dial(os.Getenv("GAVEL_ADDR"))
	if err != nil {
		return err
	}
	defer conn.Close()
	c, db := client.New(conn), pgxtx.New("bank_a", pool)
	return lead(ctx, c, "ticker", func(ctx context.Context) error {
		fmt.Println(name, "leads")
		return tick(ctx, c, db, name)
	})
}

// lead calls work whenever this process is the leader. The context of work ends when it no longer
// is.
func lead(
	ctx context.Context, c *client.Client, group string, work func(context.Context) error,
) error {
	for {
		lock, err := c.Lock(ctx, group, client.LockWait(time.Hour), client.LockTTL(3*time.Second))
		if errors.Is(err, client.ErrLockHeld) {
			continue
		} else if err != nil {
			return err
		}
		err = work(lock.Context())
		lock.Unlock()
		if !errors.Is(err, client.ErrLockLost) {
			return err
		}
	}
}

// tick counts until the context ends. The database refuses the numbers of a leader that was paused
// and does not know yet that there is a new one.
func tick(ctx context.Context, c *client.Client, db *pgxtx.DB, name string) error {
	every := time.NewTicker(100 * time.Millisecond)
	defer every.Stop()
	for {
		err := c.InTx(ctx, func(ctx context.Context) error {
			_, err := db.Exec(ctx, `INSERT INTO tick SELECT coalesce(max(n), 0) + 1, $1 FROM tick`,
				name)
			return err
		})
		// A pause can also cost the answer to a commit. The next number is right either way.
		if err != nil && !errors.Is(err, client.ErrInDoubt) {
			return err
		}
		select {
		case <-every.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
