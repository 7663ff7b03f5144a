//go:build integration || soak

package libraries_test

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/integration/libraries"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// notifyLater lets the notifications of a branch wait for its commit.
const notifyLater = `SET LOCAL search_path = public, gavel, pg_catalog`

// queues are job queues in a database.
func queues() []libraries.Row {
	return []libraries.Row{
		{Name: "River", Module: "github.com/riverqueue/river", On: "PostgreSQL",
			Database: "pgxtx.New",
			Write:    `bankA.Exec(ctx, "` + notifyLater + `")`,
			About:    "before InsertTx; unnecessary at the database of gavel init --delegate",
			Open:     openRiver},
	}
}

// credited is a job that tells of a payment.
type credited struct {
	Amount int `json:"amount"`
}

// Kind implements river.JobArgs.
func (credited) Kind() string { return "credited" }

func newRiver(t *testing.T) *river.Client[pgx.Tx] {
	driver := riverpgxv5.New(banktest.Pool(t, banktest.A))
	migrator, err := rivermigrate.New(driver, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := migrator.Migrate(t.Context(), rivermigrate.DirectionUp, nil); err != nil {
		t.Fatal(err)
	}
	c, err := river.NewClient(driver, &river.Config{})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func openRiver(t *testing.T, w *banktest.World) libraries.Move {
	jobs := newRiver(t)
	bankB := pgxtx.New("bank_b", banktest.Pool(t, banktest.B))
	return func(ctx context.Context, amount int) error {
		if _, err := w.A.Exec(ctx, notifyLater); err != nil {
			return err
		}
		tx, err := w.A.Tx(ctx)
		if err != nil {
			return err
		}
		if _, err := jobs.InsertTx(ctx, tx, credited{amount}, nil); err != nil {
			return err
		}
		if _, err := w.A.Exec(ctx, banktest.Debit, amount); err != nil {
			return err
		}
		_, err = bankB.Exec(ctx, banktest.Credit, amount)
		return err
	}
}

// TestRiverIsNotified: the workers of a queue hear of a job when its transaction has committed, by
// the outbox or by a branch that is not prepared.
func TestRiverIsNotified(t *testing.T) {
	w := banktest.New(t)
	conn, err := pgx.Connect(t.Context(), banktest.A.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(context.WithoutCancel(t.Context()))
	if _, err := conn.Exec(t.Context(), `LISTEN "public.river_insert"`); err != nil {
		t.Fatal(err)
	}
	move := openRiver(t, w)
	for range 2 {
		// River itself notifies only once in a while: each transfer has a new client.
		if err := w.Client.InTx(t.Context(), func(ctx context.Context) error {
			return move(ctx, 10)
		}); err != nil {
			t.Fatal(err)
		}
		n, err := conn.WaitForNotification(t.Context())
		if err != nil || n.Payload != `{"queue": "default"}` {
			t.Fatalf("notified of %+v: %v", n, err)
		}
		move = openRiver(t, w)
	}
	w.Want(80, 120)
	// bank_a decides, and commits without PREPARE.
	jobs, bankB := newRiver(t), pgxtx.New("bank_b", banktest.Pool(t, banktest.B))
	if err := w.Client.InTx(t.Context(), func(ctx context.Context) error {
		tx, err := w.A.Tx(ctx)
		if err != nil {
			return err
		}
		_, err = jobs.InsertTx(ctx, tx, credited{1}, nil)
		_, err2 := bankB.Exec(ctx, banktest.Credit, 1)
		return errors.Join(err, err2)
	}, client.Delegate("bank_a")); err != nil {
		t.Fatal(err)
	}
	if n, err := conn.WaitForNotification(t.Context()); err != nil {
		t.Errorf("notified of %+v: %v", n, err)
	}
}
