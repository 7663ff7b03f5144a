//go:build integration || soak

package system

import (
	"context"
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// Each transaction needs the lock that the previous transaction held at the healthy database.
func TestSilentDatabaseKeepsNoLockElsewhere(t *testing.T) {
	t.Parallel()
	r := newRig(t, rig.DatabaseConfig{Name: "a"}, rig.DatabaseConfig{Name: "b"})
	a, silent := r.Databases[0].Tx, r.Databases[1]
	route := openRoute(t, silent.Addr())
	b := pgxtx.New("b", newPool(t, routeURL(silent.AppURL(), silent, route)))
	c := openCoordinator(t, r,
		withManager("b", newAdapter(t, "b", routeURL(silent.ResourceURL(), silent, route))))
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

	testmain.Await(t, "b is up", func() bool { return isUp(t, c, "b") })
	wantOutage("a running statement", run(lock(a), lock(b), silence, lock(b)))
	wantOutage("a new transaction", run(lock(a), lock(b)))
	route.Resume(proxy.ToTarget)
	awaitAdmission(t, c, "b")
	wantOutage("a login", run(lock(a), silence, lock(b)))
	must(t, run(lock(a)))
}
