//go:build integration || soak

package guards

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/txn"
)

func openBank(t *testing.T, name string) (*proxy.Relay, coordinator.Resource, *pgxtx.DB) {
	route, _, dsn := startRoutedPostgres(t)
	bank, err := postgres.New(postgres.Config{Name: name, DSN: dsn})
	must(t, err)
	t.Cleanup(func() { must(t, bank.Close()) })
	pool, err := pgxpool.New(t.Context(), dsn)
	must(t, err)
	t.Cleanup(pool.Close)
	return route, coordinator.Resource{Name: name, Manager: bank}, pgxtx.New(name, pool)
}

// Each transaction needs the lock that the previous transaction held at the healthy database.
func TestSilentDatabaseKeepsNoLockElsewhere(t *testing.T) {
	t.Parallel()
	_, healthy, a := openBank(t, "a")
	route, silent, b := openBank(t, "b")
	c := openCoordinator(t, testdb.Log(t), silent, healthy)
	t.Cleanup(func() { route.Resume(proxy.ToTarget) })
	type step func(context.Context) error
	lock := func(db *pgxtx.DB) step {
		return func(ctx context.Context) error {
			_, err := db.Exec(ctx, "SELECT pg_advisory_xact_lock(1)")
			return err
		}
	}
	silence := func(context.Context) error {
		route.Silence(proxy.ToTarget)
		return nil
	}
	run := func(steps ...step) error {
		return client.New(c).InTx(t.Context(), func(ctx context.Context) error {
			for _, s := range steps {
				if err := s(ctx); err != nil {
					return err
				}
			}
			return nil
		}, client.Timeout(testmain.Timeout))
	}
	wantOutage := func(what string, err error) {
		e, ok := errors.AsType[*client.AbortedError](err)
		if !ok || !e.Retryable || e.Resource != "b" || txn.ReasonOf(err) != txn.ReasonNotReady ||
			errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("%s ended with: %v", what, err)
		}
	}

	testmain.Await(t, "b is up", func() bool { return isFirstUp(t, c) })
	wantOutage("a running statement", run(lock(a), lock(b), silence, lock(b)))
	wantOutage("a new transaction", run(lock(a), lock(b)))
	route.Resume(proxy.ToTarget)
	awaitAdmission(t, c, "b")
	wantOutage("a login", run(lock(a), silence, lock(b)))
	must(t, run(lock(a)))
}
