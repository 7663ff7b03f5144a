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
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// TestRiverAtAChosenDelegate runs River unchanged, at a server without slots. Notifications arrive
// in the order of their commits, so the first one shows that the failed job has sent none.
func TestRiverAtAChosenDelegate(t *testing.T) {
	ctx, r := t.Context(), rig.New(t, rig.Config{Gavel: banktest.Rig.Gavel,
		Schema:    []string{"CREATE TABLE once (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)"},
		Databases: []rig.DatabaseConfig{{Private: true}, {Private: true}}})
	a, b := r.Databases[0], r.Databases[1]
	rig.Must(t, a.ChooseWithoutSlots(ctx))
	migrator, err := rivermigrate.New(riverpgxv5.New(a.Pool), nil)
	rig.Must(t, err)
	_, err = migrator.Migrate(ctx, rivermigrate.DirectionUp, nil)
	rig.Must(t, err)
	c, err := r.OpenEmbedded(ctx)
	rig.Must(t, err)
	rig.Must(t, rig.AwaitResources(ctx, c, r.Names()...))
	listener, err := pgx.Connect(ctx, a.AppURL())
	rig.Must(t, err)
	defer listener.Close(context.WithoutCancel(ctx))
	_, err = listener.Exec(ctx, `LISTEN "public.river_insert"`)
	rig.Must(t, err)

	enqueue := func(queue, sql string) error {
		jobs, err := river.NewClient(riverpgxv5.New(a.Pool), &river.Config{})
		rig.Must(t, err)
		return client.New(c.Coordinator).InTx(ctx, func(ctx context.Context) error {
			tx, err := a.Tx.Tx(ctx)
			rig.Must(t, err)
			_, jobErr := jobs.InsertTx(ctx, tx, credited{1}, &river.InsertOpts{Queue: queue})
			_, err = b.Tx.Exec(ctx, sql)
			return errors.Join(jobErr, err)
		})
	}
	failure := banktest.WantAborted(t, enqueue("failed", "INSERT INTO once VALUES (1), (1)"))
	if failure.SQLState != "23505" {
		t.Errorf("the PREPARE of the other database has failed with %v", failure)
	}
	rig.Must(t, enqueue("kept", "INSERT INTO once VALUES (1)"))
	if n, err := listener.WaitForNotification(ctx); err != nil || n.Payload != `{"queue": "kept"}` {
		t.Errorf("notified of %+v: %v", n, err)
	}
	queues := rig.Value[string](t, a, "SELECT string_agg(queue, ',') FROM river_job")
	if rows := rig.Value[int](t, b, "SELECT count(*) FROM once"); queues != "kept" || rows != 1 {
		t.Errorf("jobs in the queues %q, and %d rows at the other database", queues, rows)
	}
}
