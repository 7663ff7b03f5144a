//go:build integration || soak

package sqltx_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/txn"
)

// barrierSpy records barriers, and refuses them if err is set.
type barrierSpy struct {
	*gaveltest.Gavel
	branches []txn.BranchNo
	err      error
}

func (s *barrierSpy) AwaitCommits(ctx context.Context, b txn.Barrier) error {
	if s.branches = append(s.branches, b.Branch); s.err != nil {
		return s.err
	}
	return s.Gavel.AwaitCommits(ctx, b)
}

func TestEveryKindOfBranchPassesBarriers(t *testing.T) {
	p := newPlaces(t)
	for name, at := range p.all {
		fn := func(ctx context.Context) error {
			_, before := p.well.ExecContext(ctx, debit, 1)
			err := at.work(ctx)
			_, after := p.well.ExecContext(ctx, debit, 1)
			return errors.Join(before, err, after)
		}
		spy := &barrierSpy{Gavel: p.Gavel}
		c := client.New(spy, client.GlobalIsolation(client.ReadCommitted))
		if err := c.InTx(t.Context(), fn); err != nil ||
			!slices.Equal(spy.branches, []txn.BranchNo{2, 1}) {
			t.Errorf("%s: barriers %v: %v", name, spy.branches, err)
		}
		spy.err = txn.Refusef(txn.ReasonNotReady, "", "it lags")
		a := wantAborted(t, c.InTx(t.Context(), func(ctx context.Context) error {
			_ = fn(ctx)
			return nil
		}))
		if !a.Retryable || a.Resource != at.resource {
			t.Errorf("%s: %+v", name, *a)
		}
	}
}

// At MariaDB's default level the first read would fix the snapshot.
func TestReadCommittedSeesLaterCommitsAtMariaDB(t *testing.T) {
	s := newShop(t)
	var before, after int
	err := s.client.InTx(t.Context(), func(ctx context.Context) error {
		const apples = `SELECT n FROM goods WHERE id = 'apples'`
		return errors.Join(s.stock.QueryRowContext(ctx, apples).Scan(&before),
			s.client.InTx(client.Detach(ctx), s.buy), s.pay(ctx),
			s.stock.QueryRowContext(ctx, apples).Scan(&after))
	}, client.GlobalIsolation(client.ReadCommitted))
	if err != nil || before != 100 || after >= before {
		t.Errorf("read %d and %d: %v", before, after, err)
	}
}

// database/sql does not say when rows end, and each row may take a lock.
func TestOpenRowsKeepOtherBranchesAtBarrier(t *testing.T) {
	s := newShop(t)
	spy := &barrierSpy{Gavel: s.Gavel}
	err := client.New(spy).InTx(t.Context(), func(ctx context.Context) error {
		rows, err := s.bank.QueryContext(ctx, `SELECT id FROM acct FOR UPDATE`)
		if err != nil {
			return err
		}
		return errors.Join(s.deliver(ctx), s.deliver(ctx), rows.Close())
	}, client.GlobalIsolation(client.ReadCommitted))
	if err != nil || !slices.Equal(spy.branches, []txn.BranchNo{2, 2}) {
		t.Errorf("barriers %v: %v", spy.branches, err)
	}
}

func TestSnapshotsAreOnlyForPostgreSQL(t *testing.T) {
	s := newShop(t)
	err := s.client.InTx(t.Context(), s.buy,
		client.GlobalIsolation(client.RepeatableRead, s.bank, s.stock))
	if a := wantAborted(t, err); a.Retryable ||
		!strings.Contains(a.Error(), `"stock" is of kind mysql, whose snapshots`) {
		t.Error(err)
	}
	s.want(100, 100)
	err = s.client.InTx(t.Context(), s.pay, client.GlobalIsolation(client.Strict, s.bank))
	if err != nil {
		t.Error(err)
	}
}

func TestSerializableRefusesOtherKindsOfDatabase(t *testing.T) {
	p := newPlaces(t)
	c := client.New(p.Gavel, client.GlobalIsolation(client.Serializable))
	for name, want := range map[string]string{"sqltx at MariaDB": "MariaDB", "kvtx": "key-value"} {
		err := c.InTx(t.Context(), p.all[name].work)
		if !errors.Is(err, client.ErrOption) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
