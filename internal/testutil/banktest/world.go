package banktest

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// Debit takes from alice, at bank_a, and Credit gives to bob, at bank_b.
const (
	Debit  = `UPDATE acct SET bal = bal - $1 WHERE id = 'alice'`
	Credit = `UPDATE acct SET bal = bal + $1 WHERE id = 'bob'`
)

// World is an application at both databases. Its connections have the role rig.AppRole.
type World struct {
	T testing.TB
	// Name is unique, for objects that outlive the test.
	Name string
	// Amount is the amount of a transfer. Defaults to 30.
	Amount int

	// Client uses Decider. Coord is nil in a world without a coordinator.
	Client  *client.Client
	Decider client.Decider
	Coord   *coordinator.Coordinator

	A, B         *pgxtx.DB
	PoolA, PoolB *pgxpool.Pool
	// SQLA and SQLB use SQLPools, which have separate connections.
	SQLA, SQLB *sqltx.DB
	SQLPools   [2]*sql.DB

	readBob func() int
}

// New returns a world with a coordinator, and a third account, carol. Nothing may stay prepared
// after the test.
func New(t testing.TB, edits ...func(*coordinator.Config)) *World {
	t.Helper()
	w := NewWithoutCoordinator(t)
	execAtBoth(t, `INSERT INTO acct VALUES ('carol', 100)`)
	if sharedCoordinator != nil && len(edits) == 0 {
		w.Coord = sharedCoordinator.Coordinator
		w.SetDecider(w.Coord)
		awaitListings(t, w.Coord)
	} else {
		w.StartCoordinator(edits...)
	}
	t.Cleanup(w.WantNothingPrepared)
	return w
}

// NewWithoutCoordinator empties the tables, and gives alice and bob 100 at each database.
func NewWithoutCoordinator(t testing.TB, edits ...func(*pgxpool.Config)) *World {
	t.Helper()
	execAtBoth(t, `TRUNCATE acct, notes, once;
		INSERT INTO acct VALUES ('alice', 100), ('bob', 100)`)
	w := &World{T: t, Name: rand.Text(), Amount: 30,
		PoolA: AppPool(t, A, edits...), PoolB: AppPool(t, B, edits...),
		readBob: func() int { return Scan[int](t, B, `SELECT bal FROM acct WHERE id = 'bob'`) }}
	w.A, w.B = pgxtx.New(rig.BankA, w.PoolA), pgxtx.New(rig.BankB, w.PoolB)
	for i, pool := range []*pgxpool.Pool{w.PoolA, w.PoolB} {
		w.SQLPools[i] = stdlib.OpenDB(*pool.Config().ConnConfig)
		CloseOnCleanup(t, w.SQLPools[i])
	}
	w.SQLA = sqltx.New(rig.BankA, w.SQLPools[0], sqltx.PostgreSQL, sqltx.OwnerRole(rig.OwnerRole))
	w.SQLB = sqltx.New(rig.BankB, w.SQLPools[1], sqltx.PostgreSQL, sqltx.OwnerRole(rig.OwnerRole))
	return w
}

func execAtBoth(t testing.TB, sql string) {
	t.Helper()
	Exec(t, A, sql)
	Exec(t, B, sql)
}

// SetDecider replaces Client and Decider.
func (w *World) SetDecider(d client.Decider) { w.Client, w.Decider = client.New(d), d }

// StartCoordinator makes the result of [OpenCoordinator] the world's decider.
func (w *World) StartCoordinator(edits ...func(*coordinator.Config)) {
	w.T.Helper()
	w.Coord = OpenCoordinator(w.T, edits...)
	w.SetDecider(w.Coord)
}

// OpenCoordinator runs a coordinator on a new log until the test ends. It returns after the first
// listing of each resource, for which barriers and reads would wait.
func OpenCoordinator(t testing.TB, edits ...func(*coordinator.Config)) *coordinator.Coordinator {
	t.Helper()
	c, err := Rig.OpenEmbedded(t.Context(), func(config *coordinator.Config) {
		config.Dir = testdb.Log(t)
		for _, edit := range edits {
			edit(config)
		}
	})
	rig.Must(t, err)
	CloseOnCleanup(t, c)
	awaitListings(t, c.Coordinator)
	return c.Coordinator
}

func awaitListings(t testing.TB, c *coordinator.Coordinator) {
	t.Helper()
	testmain.Await(t, "the resources are registered and listed", func() bool {
		all, err := c.Resources(t.Context())
		return err == nil && !slices.ContainsFunc(all, func(r coordinator.ResourceStatus) bool {
			return !r.Registered || !r.Up
		})
	})
}

// NewResource returns the adapter of bank_a or bank_b, which is closed with the test.
func NewResource(t testing.TB, name string) coordinator.Resource {
	t.Helper()
	r, err := Rig.Database(name).NewResource()
	rig.Must(t, err)
	CloseOnCleanup(t, r.Manager.(io.Closer))
	return r
}

// Debit takes the amount from alice.
func (w *World) Debit(ctx context.Context) error {
	_, err := w.A.Exec(ctx, Debit, w.Amount)
	return err
}

// Credit gives the amount to bob.
func (w *World) Credit(ctx context.Context) error {
	_, err := w.B.Exec(ctx, Credit, w.Amount)
	return err
}

// Transfer moves the amount from alice to bob.
func (w *World) Transfer(ctx context.Context) error {
	if err := w.Debit(ctx); err != nil {
		return err
	}
	return w.Credit(ctx)
}

// QueueTransfer is [World.Transfer] with statements that are sent later.
func (w *World) QueueTransfer(ctx context.Context) error {
	return errors.Join(w.A.QueueExactly(ctx, 1, Debit, w.Amount), w.B.Queue(ctx, Credit, w.Amount))
}

// TransferBySQL is [World.Transfer] with database/sql.
func (w *World) TransferBySQL(ctx context.Context) error {
	if _, err := w.SQLA.ExecContext(ctx, Debit, w.Amount); err != nil {
		return err
	}
	_, err := w.SQLB.ExecContext(ctx, Credit, w.Amount)
	return err
}
