//go:build integration || soak

package system

import (
	"context"
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestLockedMarkerTableStopsNoTransfer(t *testing.T) {
	t.Parallel()
	r := rig.New(t, rig.Config{Template: true})
	c, err := r.OpenEmbedded(t.Context())
	must(t, err)
	transfer := func(n int64) error {
		return client.New(c).InTx(t.Context(), func(ctx context.Context) error {
			return errors.Join(r.Databases[0].Move(ctx, n, 0, -1),
				r.Databases[1].Move(ctx, n, 0, 1))
		})
	}
	testmain.Await(t, "the database is listed", func() bool {
		all, err := c.Resources(t.Context())
		return err == nil && all[0].Up
	})
	must(t, transfer(1))
	holder, err := r.Databases[0].Admin.Begin(t.Context())
	must(t, err)
	defer func() { must(t, holder.Rollback(t.Context())) }()
	_, err = holder.Exec(t.Context(), "LOCK gavel.marker")
	must(t, err)
	testmain.Await(t, "the status reports the lock", func() bool {
		all, err := c.Resources(t.Context())
		return err == nil && all[0].Err != nil
	})
	must(t, transfer(2))
}
