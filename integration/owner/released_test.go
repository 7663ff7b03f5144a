//go:build integration || soak

package owner

import (
	"context"
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/txn"
)

// silent is a coordinator of the first version, which names no role to its clients.
type silent struct{ *gaveltest.Gavel }

func (s silent) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	begun, err := s.Gavel.Begin(ctx, r)
	for i := range begun.Branches {
		begun.Branches[i].Owner = txn.Owner{}
	}
	return begun, err
}

// TestCoordinatorThatNamesNoRole: an application works with it as it did before there were names.
// Its branches belong to its own role, which nobody checks, and a commit that lacks a grant waits
// until it is there.
func TestCoordinatorThatNamesNoRole(t *testing.T) {
	for kind, on := range pools(t) {
		t.Run(kind, func(t *testing.T) {
			w := newWorld(t, "gavel_owner", readme+`; GRANT app TO gavel`)
			c := client.New(silent{w.Gavel})
			transfer := func(opts ...client.Option) error {
				return c.InTx(t.Context(), func(ctx context.Context) error {
					return errors.Join(on.add(ctx, 0, -30), on.add(ctx, 1, 30))
				}, opts...)
			}
			if err := transfer(); err != nil {
				t.Fatal(err)
			}
			w.want(70, 130)
			w.run("postgres", `REVOKE app FROM gavel`)
			if err := transfer(client.Ack(txn.AckDecided)); err != nil {
				t.Errorf("without the grant: %v", err)
			}
			w.run("bank_b", `DO $$ BEGIN ASSERT (SELECT bal FROM acct) = 130; END $$`)
			w.run("postgres", `GRANT app TO gavel`)
			w.want(40, 160)
		})
	}
}
