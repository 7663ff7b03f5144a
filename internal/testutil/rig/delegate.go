package rig

import (
	"context"

	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
)

// Choose makes a PostgreSQL database the delegate. A running coordinator notices the choice at its
// next listing.
func (d *Database) Choose(ctx context.Context) error { return d.Exec(ctx, pgserver.ChooseSQL) }

// ChooseWithoutSlots is [Database.Choose] for a private server, which it restarts without slots.
func (d *Database) ChooseWithoutSlots(ctx context.Context) error {
	if err := d.Choose(ctx); err != nil {
		return err
	}
	if err := d.Server().Configure(ctx, map[string]string{pgserver.SlotsSetting: "0"}); err != nil {
		return err
	}
	d.Pool.Reset()
	return d.Server().Restart(ctx)
}
