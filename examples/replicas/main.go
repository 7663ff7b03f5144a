// Command replicas is one replica of an application that moves money between two PostgreSQL
// databases until it is stopped. Start it several times: there is no gavel server.
//
//	export GAVEL_LOG=… COORD_A=… COORD_B=…  # the URLs that gavel init has written
//	export BANK_A=… BANK_B=…                # the application's URLs
//	LISTEN=127.0.0.1:0 go run ./examples/replicas
//
// docs/guides/replicas.md sets the databases up. In a container, LISTEN is not needed.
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
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/replica"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	var resources []coordinator.Resource
	banks := map[string]*pgxtx.DB{}
	for name, letter := range map[string]string{"bank_a": "A", "bank_b": "B"} {
		// The coordinator finishes branches on its own connections.
		manager, err := postgres.New(postgres.Config{Name: name, DSN: os.Getenv("COORD_" + letter)})
		if err != nil {
			return err
		}
		defer manager.Close()
		resources = append(resources,
			coordinator.Resource{Name: name, Kind: "postgres", Manager: manager})
		pool, err := pgxpool.New(ctx, os.Getenv("BANK_"+letter))
		if err != nil {
			return err
		}
		defer pool.Close()
		banks[name] = pgxtx.New(name, pool)
	}

	r, err := replica.Open(ctx, replica.Config{
		Log:         pglog.Config{DSN: os.Getenv("GAVEL_LOG")},
		Coordinator: coordinator.Config{Resources: resources, SilentClient: 5 * time.Second},
		Listen:      os.Getenv("LISTEN"), // defaults to :7440
	})
	if err != nil {
		return err
	}
	defer r.Close()
	c := client.New(r, client.Timeout(3*time.Second))

	for tick := time.Tick(100 * time.Millisecond); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-r.Failed():
			return r.Err()
		case <-tick:
		}
		// A transfer that has begun ends before Close.
		err := transfer(context.WithoutCancel(ctx), c, banks["bank_a"], banks["bank_b"])
		_, isAborted := errors.AsType[*client.AbortedError](err)
		switch {
		case err == nil:
			fmt.Println("committed; owner:", r.IsOwner())
		case isAborted:
			fmt.Println("rolled back:", err)
		default:
			fmt.Println("not known yet:", err)
		}
	}
}

func transfer(ctx context.Context, c *client.Client, bankA, bankB *pgxtx.DB) error {
	return c.InTx(ctx, func(ctx context.Context) error {
		const debit = `UPDATE acct SET bal = bal - 1 WHERE id = 'alice'`
		if _, err := bankA.Exec(ctx, debit); err != nil {
			return err
		}
		_, err := bankB.Exec(ctx, `UPDATE acct SET bal = bal + 1 WHERE id = 'bob'`)
		return err
	})
}
