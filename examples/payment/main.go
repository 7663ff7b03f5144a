// Command payment is a shop that takes payments at a provider, which cannot prepare. It authorizes
// the payment, commits the order in two databases, and captures the payment through the outbox.
//
//	export GAVEL_ADDR=127.0.0.1:7440 SHOP=postgres://… WAREHOUSE=postgres://… PROVIDER=https://…
//	gavel init outbox --resource shop=env:SHOP --apply
//	gavel outbox relay --resource shop=env:SHOP --publish capture=http://127.0.0.1:8080/capture &
//	go run ./examples/payment &
//	curl -X PUT 'http://127.0.0.1:8080/orders/4711?item=lamp'
//
// The coordinator knows the databases as shop and warehouse. Each has one of these tables:
//
//	CREATE TABLE orders (id text PRIMARY KEY, item text NOT NULL, hold text NOT NULL)
//	CREATE TABLE stock (item text PRIMARY KEY, units int NOT NULL CHECK (units >= 0))
//
// The shop authenticates no caller, so it listens on loopback only. provider.go has the calls to
// replace with those of your provider.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
)

const (
	// price is that of every item, in cents.
	price = 1500

	insertOrder = `INSERT INTO orders (id, item, hold) VALUES ($1, $2, $3)`
	takeUnit    = `UPDATE stock SET units = units - 1 WHERE item = $1`
)

type shop struct {
	client            *client.Client
	orders, warehouse *pgxtx.DB
	provider          provider
}

// placeOrder charges the customer if, and only if, the order commits. Each call has its own hold,
// so a repeated order, which the primary key rejects, cannot void the hold of the first.
func (s *shop) placeOrder(ctx context.Context, order, item string) error {
	hold, err := s.provider.authorize(ctx, price)
	if err != nil {
		return err
	}
	err = s.client.InTx(ctx, func(ctx context.Context) error {
		if _, err := s.orders.Exec(ctx, insertOrder, order, item, hold); err != nil {
			return err
		}
		if err := s.warehouse.QueueExactly(ctx, 1, takeUnit, item); err != nil {
			return err
		}
		return s.orders.Publish(ctx, pgxtx.Message{Topic: "capture", Payload: []byte(hold)})
	})
	// Only an AbortedError proves a rollback. After any other error the order may be committed.
	if _, aborted := errors.AsType[*client.AbortedError](err); aborted {
		return errors.Join(err, s.provider.void(context.WithoutCancel(ctx), hold))
	}
	return err
}

func (s *shop) handleOrder(w http.ResponseWriter, r *http.Request) {
	err := s.placeOrder(r.Context(), r.PathValue("id"), r.FormValue("item"))
	if _, aborted := errors.AsType[*client.AbortedError](err); aborted {
		http.Error(w, err.Error(), http.StatusConflict)
	} else if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

// handleCapture receives the messages of committed orders. A message may arrive more than once,
// always with the same Idempotency-Key, so the provider captures once.
func (s *shop) handleCapture(w http.ResponseWriter, r *http.Request) {
	hold, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxHoldID))
	if err == nil {
		err = s.provider.capture(r.Context(), string(hold), r.Header.Get("Idempotency-Key"))
	}
	if errors.Is(err, errHoldExpired) {
		http.Error(w, err.Error(), http.StatusGone) // becomes a dead message, for an operator
	} else if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway) // the relay sends it again
	}
}

func (s *shop) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /orders/{id}", s.handleOrder)
	mux.HandleFunc("POST /capture", s.handleCapture)
	return mux
}

func main() { log.Fatal(run(context.Background())) }

func run(ctx context.Context) error {
	orders, err := pgxpool.New(ctx, os.Getenv("SHOP"))
	if err != nil {
		return fmt.Errorf("open SHOP: %w", err)
	}
	defer orders.Close()
	warehouse, err := pgxpool.New(ctx, os.Getenv("WAREHOUSE"))
	if err != nil {
		return fmt.Errorf("open WAREHOUSE: %w", err)
	}
	defer warehouse.Close()
	conn, err := remote.Dial(os.Getenv("GAVEL_ADDR"))
	if err != nil {
		return err
	}
	defer conn.Close()
	s := &shop{client: client.New(conn), orders: pgxtx.New("shop", orders),
		warehouse: pgxtx.New("warehouse", warehouse), provider: provider{os.Getenv("PROVIDER")}}
	return http.ListenAndServe("127.0.0.1:8080", s.handler())
}
