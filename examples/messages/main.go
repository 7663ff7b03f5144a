// Command messages debits an account in one PostgreSQL database, and sends a message in the same
// commit. The message credits an account in another database, exactly once.
//
//	export GAVEL_ADDR=127.0.0.1:7440 BANK_A=postgres://… BANK_B=postgres://…
//	gavel coordinator --config gavel-data/coordinator.yaml --publish paid=http://127.0.0.1:8080/ &
//	go run ./examples/messages alice bob 30
//
// The databases were set up by gavel init. Each has a table
//
//	CREATE TABLE acct (id text PRIMARY KEY, bal bigint NOT NULL CHECK (bal >= 0))
//
// With --publish paid=kafka://HOST?partitioner=murmur2 the message goes to Kafka, and the same
// function receives it there.
// It exits with 0 if the money has arrived, and with 1 if it was not sent.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
)

// payment is the content of a message.
type payment struct {
	To     string
	Amount int64
}

// pay debits an account and sends the message: both or neither.
func pay(ctx context.Context, c *client.Client, bankA *pgxtx.DB, from string, p payment) error {
	body, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return c.InTx(ctx, func(ctx context.Context) error {
		const debit = `UPDATE acct SET bal = bal - $1 WHERE id = $2`
		if err := bankA.QueueExactly(ctx, 1, debit, p.Amount, from); err != nil {
			return err
		}
		return bankA.Publish(ctx, pgxtx.Message{Topic: "paid", Key: p.To, Payload: body})
	})
}

// receive credits the account, unless an earlier copy of the message has done so. After an error
// the message arrives again.
func receive(ctx context.Context, c *client.Client, bankB *pgxtx.DB, id string, body []byte) error {
	var p payment
	if err := json.Unmarshal(body, &p); err != nil {
		return err
	}
	return c.InTx(ctx, func(ctx context.Context) error {
		first, err := bankB.Once(ctx, "payments", id)
		if err != nil || !first {
			return err
		}
		const credit = `UPDATE acct SET bal = bal + $1 WHERE id = $2`
		return bankB.QueueExactly(ctx, 1, credit, p.Amount, p.To)
	})
}

// receiver is receive as an HTTP handler. It reports each message that was processed.
func receiver(c *client.Client, bankB *pgxtx.DB, processed func()) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
		if err == nil {
			err = receive(r.Context(), c, bankB, r.Header.Get("Message-Uuid"), body)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.WriteHeader(http.StatusNoContent)
		processed()
	})
}

func main() {
	if len(os.Args) != 4 {
		fmt.Fprintln(os.Stderr, "usage: messages FROM TO AMOUNT")
		os.Exit(2)
	}
	if err := run(context.Background(), os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, "not moved:", err)
		os.Exit(1)
	}
	fmt.Printf("moved %s from %s to %s\n", os.Args[3], os.Args[1], os.Args[2])
}

func run(ctx context.Context, from, to, amount string) error {
	n, err := strconv.ParseInt(amount, 10, 64)
	if err != nil || n <= 0 {
		return fmt.Errorf("%q is no amount", amount)
	}
	poolA, err := pgxpool.New(ctx, os.Getenv("BANK_A"))
	if err != nil {
		return err
	}
	defer poolA.Close()
	poolB, err := pgxpool.New(ctx, os.Getenv("BANK_B"))
	if err != nil {
		return err
	}
	defer poolB.Close()
	conn, err := remote.Dial(os.Getenv("GAVEL_ADDR"))
	if err != nil {
		return err
	}
	defer conn.Close()
	c := client.New(conn)

	ended := make(chan error, 2)
	server := &http.Server{Addr: "127.0.0.1:8080", Handler: receiver(c, pgxtx.New("bank_b", poolB),
		func() {
			select {
			case ended <- nil:
			default: // a copy
			}
		})}
	go func() { ended <- server.ListenAndServe() }()
	if err := pay(ctx, c, pgxtx.New("bank_a", poolA), from, payment{to, n}); err != nil {
		return errors.Join(err, server.Close())
	}
	err = <-ended
	return errors.Join(err, server.Shutdown(ctx))
}
