package sqltx_test

import (
	"context"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/txn"
)

// behindOnce is a coordinator that finds the snapshot of bank_b behind, once.
type behindOnce struct {
	client.Decider
	t      *testing.T
	checks []txn.ReadCheck
}

func (b *behindOnce) StartRead(context.Context, txn.ReadStart) (string, error) { return "t", nil }

func (b *behindOnce) CheckRead(_ context.Context, r txn.ReadCheck) ([]string, error) {
	b.checks = append(b.checks, r)
	if len(b.checks) > 1 {
		return nil, nil
	}
	err := banktest.B.Exec(b.t.Context(), "postgres", `UPDATE acct SET bal = 130`)
	return []string{"bank_b"}, err
}

func TestReadOpensSnapshots(t *testing.T) {
	b := newBank(t)
	s := &behindOnce{Decider: b.Decider, t: t}
	var alice, bob int
	err := client.New(s).ReadTx(t.Context(), func(ctx context.Context) error {
		for i, db := range []*sqltx.DB{b.SQLA, b.SQLB} {
			err := db.QueryRowContext(ctx, `SELECT bal FROM acct`).Scan([]any{&alice, &bob}[i])
			if err != nil {
				return err
			}
		}
		_, err := b.SQLA.ExecContext(ctx, debit, 1)
		return err
	}, b.SQLA, b.SQLB)
	if err == nil || !strings.Contains(err.Error(), "read-only transaction") {
		t.Errorf("error %v", err)
	}
	if alice != 100 || bob != 130 {
		t.Errorf("alice has %d and bob %d", alice, bob)
	}
	first, last := s.checks[0].Snapshots, s.checks[1].Snapshots
	if first[0].Max != last[0].Max || first[1].Max >= last[1].Max || last[1].Identity.IsZero() {
		t.Errorf("snapshots %+v and %+v", first, last)
	}
}
