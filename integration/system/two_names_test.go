//go:build integration || soak

package system

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/base/lockgroup"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

func TestTwoNamesShareOneDatabase(t *testing.T) {
	t.Parallel()
	for name, isMariaDB := range map[string]bool{"postgres": false, "mariadb": true} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t, rig.Config{Template: true,
				Databases: []rig.DatabaseConfig{{MariaDB: isMariaDB}}})
			t.Run("transfer", func(t *testing.T) { checkTransferBetweenNames(t, r) })
			t.Run("fence", func(t *testing.T) { checkBorrowedLockIsFenced(t, r.Databases[0]) })
		})
	}
}

func openAlias(t *testing.T, d *rig.Database) coordinator.Resource {
	alias, err := d.NewResource()
	must(t, err)
	t.Cleanup(func() { must(t, alias.Manager.(io.Closer).Close()) })
	alias.Name = "alias"
	return alias
}

func checkTransferBetweenNames(t *testing.T, r *rig.Rig) {
	d := r.Databases[0]
	alias := openAlias(t, d)
	c, err := r.OpenEmbedded(t.Context(),
		func(c *coordinator.Config) { c.Resources = append(c.Resources, alias) })
	must(t, err)
	testmain.Await(t, "both names are up", func() bool {
		all, err := c.Resources(t.Context())
		return err == nil && all[0].Up && all[1].Up
	})
	must(t, client.New(c).InTx(t.Context(), func(ctx context.Context) (err error) {
		const insert = "INSERT INTO ledger VALUES (1, 0)"
		if d.MariaDB != nil {
			_, err = sqltx.NewMySQL(alias.Name, d.SQL).ExecContext(ctx, insert)
		} else {
			_, err = pgxtx.New(alias.Name, d.Pool).Exec(ctx, insert)
		}
		return errors.Join(err, d.Move(ctx, 2, 0, 0))
	}))
	must(t, errors.Join(c.Drain(t.Context()), c.Close()))
	if n := rig.Value[int](t, d, "SELECT count(*) FROM ledger"); n != 2 {
		t.Errorf("the ledger has %d rows, want 2", n)
	}
}

func checkBorrowedLockIsFenced(t *testing.T, d *rig.Database) {
	own, other := lockgroup.NewContext(t.Context()), lockgroup.NewContext(t.Context())
	lender, borrower, stranger := openAlias(t, d), openAlias(t, d), openAlias(t, d)
	confirm := func(ctx context.Context, r coordinator.Resource, epoch txn.Epoch, want error) {
		t.Helper()
		err := r.Manager.(participant.Confirmer).Confirm(ctx, txn.Fence{Log: 7, Epoch: epoch})
		if !errors.Is(err, want) {
			t.Fatalf("got %v, want %v", err, want)
		}
	}
	confirm(own, lender, 1, nil)
	confirm(own, borrower, 1, nil)
	borrower.Manager.(participant.Releaser).Release(7) // The lender must keep its lock.
	confirm(other, stranger, 1, participant.ErrNotResolver)
	confirm(own, borrower, 1, nil)
	confirm(other, stranger, 2, nil)
	confirm(own, borrower, 1, participant.ErrFenced)
	confirm(own, lender, 1, participant.ErrFenced)
}
