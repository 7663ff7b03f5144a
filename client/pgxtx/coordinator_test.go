package pgxtx_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/txn"
)

// realBank is a bank whose coordinator is the real one, within this process, over both databases.
func realBank(
	t *testing.T, change ...func(*pgxpool.Config),
) (*banktest.World, *coordinator.Coordinator) {
	t.Helper()
	return gatedBank(t, nil, change...)
}

// gatedBank is a real bank that calls before, if not nil, before branches are committed.
func gatedBank(
	t *testing.T, before func(resource string), change ...func(*pgxpool.Config),
) (*banktest.World, *coordinator.Coordinator) {
	t.Helper()
	bk := newBank(t, change...)
	// The cleanup of the bank looks for what is left behind, after the coordinator has closed.
	bk.StartCoordinator(func(c *coordinator.Config) {
		for i, r := range c.Resources {
			c.Resources[i].Manager = slow{r.Manager.(*postgres.Resource), r.Name, before}
		}
	})
	coord := bk.Coord
	// Close does not wait for the branches of a transaction that was acknowledged when decided.
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := coord.Drain(ctx); err != nil && coord.Err() == nil {
			t.Error(err)
		}
	})
	return bk, coord
}

// slow is a database whose commits can be held up.
type slow struct {
	*postgres.Resource
	name   string
	before func(resource string)
}

func (s slow) Commit(
	ctx context.Context, f txn.Fence, branches []participant.Branch,
) ([]participant.Finding, error) {
	if s.before != nil {
		s.before(s.name)
	}
	return s.Resource.Commit(ctx, f, branches)
}

func TestTheRealCoordinatorCommits(t *testing.T) {
	bk, coord := realBank(t)
	var r txn.Result
	var id txn.ID
	err := bk.Client.InTx(t.Context(), func(ctx context.Context) (err error) {
		if id, err = client.IDFrom(ctx); err != nil {
			return err
		}
		return bk.Transfer(ctx)
	}, client.Name("transfer"), client.Report(&r))
	if err != nil {
		t.Fatal(err)
	}
	bk.WantNow(70, 130)
	if r.ID != id || r.Outcome != txn.OutcomeCommitted || len(r.Pending()) != 0 {
		t.Errorf("reported %+v", r)
	}
	got, err := coord.Outcome(t.Context(), id)
	if err != nil || got.Outcome != txn.OutcomeCommitted {
		t.Errorf("the coordinator says %s: %v", got.Outcome, err)
	}
	if err := bk.Client.Await(t.Context(), id); err != nil {
		t.Errorf("Await: %v", err)
	}
}

func TestTheRealCoordinatorRollsBack(t *testing.T) {
	bk, coord := realBank(t)
	for name, f := range map[string]func(context.Context) error{
		"an error": func(ctx context.Context) error {
			return errors.Join(bk.Transfer(ctx), errPoor)
		},
		"an ignored error": func(ctx context.Context) error {
			_ = bk.Transfer(ctx)
			return credits(ctx, bk.B)
		},
		"a deferred constraint": func(ctx context.Context) error {
			_ = bk.Transfer(ctx)
			_, err := bk.B.Exec(ctx, `INSERT INTO once VALUES (1), (1)`)
			return err
		},
	} {
		e := wantAborted(t, bk.Client.InTx(t.Context(), f))
		r, err := coord.Outcome(t.Context(), e.ID)
		if err != nil || r.Outcome != txn.OutcomeRolledBack {
			t.Errorf("%s: the coordinator says %s of %s: %v", name, r.Outcome, e.ID, err)
		}
		awaitNothingPrepared(bk)
		bk.WantNow(100, 100)
	}
}

func TestTheRealCoordinatorKeepsAKey(t *testing.T) {
	bk, _ := realBank(t)
	key := client.IdempotencyKey("order 1", []byte("30 from alice to bob"))
	for _, f := range []func(context.Context) error{
		func(context.Context) error { return errPoor }, // leaves the key free
		bk.Transfer,
		func(context.Context) error { t.Error("the work was done again"); return nil },
	} {
		err := bk.Client.InTx(t.Context(), f, key)
		if err != nil && !errors.Is(err, errPoor) {
			t.Errorf("error %v", err)
		}
	}
	bk.WantNow(70, 130)
	err := bk.Client.InTx(t.Context(), bk.Transfer, client.IdempotencyKey("order 1", nil))
	if txn.ReasonOf(err) != txn.ReasonKeyReused {
		t.Errorf("another body: %v", err)
	}
}

// Whether a PREPARE whose answer was lost has happened, the coordinator finds out at the database.
func TestTheRealCoordinatorLooksForALostPrepare(t *testing.T) {
	for _, delivered := range []bool{true, false} {
		t.Run(fmt.Sprintf("delivered %v", delivered), func(t *testing.T) {
			bk, _ := realBank(t)
			f := &fault{text: "PREPARE TRANSACTION", delivered: delivered}
			broken := newPool(t, srvB, f.into)
			bk.B = pgxtx.New("bank_b", broken)
			var opts []client.Option
			if !delivered {
				// The coordinator looks until the deadline for what is not there.
				opts = append(opts, client.Timeout(2*time.Second))
			}
			err := bk.Client.InTx(t.Context(), bk.Transfer, opts...)
			if delivered && err != nil {
				t.Errorf("prepared, and yet %v", err)
			}
			if !delivered {
				wantAborted(t, err)
				bk.WantNow(100, 100)
				return
			}
			bk.WantNow(70, 130)
		})
	}
}

// Readers and single writers leave nothing behind at a coordinator that gave them an id.
func TestTheRealCoordinatorIsToldOfWhatItDidNotDecide(t *testing.T) {
	bk, coord := realBank(t)
	err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		if _, err := bk.A.Exec(ctx, debit, 30); err != nil {
			return err
		}
		_, err := bk.B.Exec(ctx, `SELECT 1`)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	bk.WantNow(70, 100)
	left, err := coord.List(t.Context(), txn.ListRequest{})
	left = slices.DeleteFunc(left, func(r txn.Result) bool {
		return r.State == txn.StateRollingBack
	})
	if err != nil || len(left) != 0 {
		t.Errorf("the coordinator still holds %+v: %v", left, err)
	}
}
