//go:build soak

package sqltx_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/replica"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

// delegateWorld has PostgreSQL, and two servers of MySQL or MariaDB with markers.
type delegateWorld struct {
	*rig.Rig
	postgres, delegate, second *rig.Database
	client                     *client.Client
	// n is the number of the current transfer.
	n int64
}

// TestDelegateUsesNoXA runs each kind of transfer with each way to reach a coordinator.
func TestDelegateUsesNoXA(t *testing.T) {
	for _, server := range []string{"mysql-8.4", "mariadb-11.8"} {
		t.Run(server, func(t *testing.T) {
			t.Setenv(testdb.MySQLEnv, server)
			marked := rig.DatabaseConfig{Markers: true, Schema: rig.MariaDBSchema(),
				Settings: map[string]string{"general-log": "1", "log-output": "TABLE"}}
			r := rig.New(t, rig.Config{Databases: []rig.DatabaseConfig{{}, marked, marked},
				Log: rig.LogInPostgres})
			w := &delegateWorld{Rig: r, postgres: r.Databases[0], delegate: r.Databases[1],
				second: r.Databases[2]}
			t.Run("embedded", func(t *testing.T) { w.runTransfers(t, w.openReplica(t)) })
			t.Run("replica", func(t *testing.T) {
				w.openReplica(t)
				w.runTransfers(t, w.openReplica(t))
			})
			t.Run("gRPC", func(t *testing.T) {
				_, err := r.StartCoordinator(t.Context())
				rig.Must(t, err)
				conn, err := r.Dial()
				rig.Must(t, err)
				w.runTransfers(t, conn)
			})
			if first, second := countXA(t, w.delegate), countXA(t, w.second); first > 0 ||
				second == 0 {
				t.Errorf("%d statements of XA at the delegate, and %d at the second database",
					first, second)
			}
		})
	}
}

func countXA(t *testing.T, d *rig.Database) int {
	n, err := rig.QueryValue[int](t.Context(), d, `SELECT COUNT(*) FROM mysql.general_log
		WHERE user_host LIKE 'app[%' AND argument LIKE 'XA %'`)
	rig.Must(t, err)
	return n
}

// openReplica returns the owner of the log at its first call in a test, and then a forwarder.
func (w *delegateWorld) openReplica(t *testing.T) *replica.Replica {
	var resources []coordinator.Resource
	for _, d := range w.Databases {
		resource, err := d.NewResource()
		rig.Must(t, err)
		banktest.CloseOnCleanup(t, resource.Manager.(participant.Closer))
		resources = append(resources, resource)
	}
	r, err := replica.Open(t.Context(), replica.Config{Log: pglog.Config{DSN: w.Log},
		Listen: "127.0.0.1:0", Coordinator: coordinator.Config{Resources: resources}})
	rig.Must(t, err)
	banktest.CloseOnCleanup(t, r)
	return r
}

// step is a part of a transfer. It adds one row to a table.
type step struct {
	run   func(context.Context) error
	at    *rig.Database
	table string
}

func (w *delegateWorld) listTransfers(t *testing.T) map[string][]step {
	move := func(d *rig.Database) step {
		return step{func(ctx context.Context) error { return d.Move(ctx, w.n, 0, 1) }, d, "ledger"}
	}
	pay, deliver := move(w.postgres), move(w.delegate)
	publish := step{func(ctx context.Context) error {
		return w.postgres.Tx.Publish(ctx, pgxtx.Message{Topic: "orders"})
	}, w.postgres, "gavel.message"}
	call := func(s step) step {
		return step{func(ctx context.Context) error {
			c, err := client.Carry(ctx)
			if err != nil {
				return err
			}
			return c.Done(w.client.TakePart(t.Context(), c.ID(), c.Remaining(), s.run))
		}, s.at, s.table}
	}
	return map[string][]step{"first": {deliver, pay}, "last": {pay, deliver}, "key": {deliver},
		"message": {deliver, publish}, "service": {deliver, call(pay)},
		"second":          {deliver, move(w.second), pay},
		"service with XA": {deliver, call(move(w.second))}}
}

func (w *delegateWorld) runTransfers(t *testing.T, d client.Decider) {
	w.client = client.New(d)
	testmain.Await(t, "the coordinator is ready", func() bool {
		begun, err := d.Begin(t.Context(), txn.BeginRequest{Resources: w.Names()})
		if err == nil {
			_, err = d.(client.Rollbacker).Rollback(t.Context(), begun.ID, "a probe")
		}
		return err == nil
	})
	for name, steps := range w.listTransfers(t) {
		t.Run(name, func(t *testing.T) {
			// Further rounds let a remote client use its session and prefetched transactions.
			for _, result := range []error{nil, errors.New("the shop is closed"), nil, nil} {
				w.runTransfer(t, steps, result, name == "key")
			}
		})
	}
}

func (w *delegateWorld) runTransfer(t *testing.T, steps []step, result error, hasKey bool) {
	want := countRows(t, steps)
	w.n++
	var r txn.Result
	options := []client.Option{client.Report(&r)}
	if hasKey {
		options = append(options, client.IdempotencyKey(fmt.Sprint(w.n), nil))
	}
	err := w.client.InTx(t.Context(), func(ctx context.Context) error {
		for _, s := range steps {
			if err := s.run(ctx); err != nil {
				return err
			}
		}
		return result
	}, options...)
	if result == nil {
		want += len(steps)
	}
	if !errors.Is(err, result) || err == nil && r.Plan != txn.PlanDelegate {
		t.Errorf("plan %s and error %v, want %v", r.Plan, err, result)
	}
	if got := countRows(t, steps); got != want {
		t.Errorf("%d rows, want %d", got, want)
	}
	rig.Must(t, w.AwaitNothingPrepared(t.Context()))
}

func countRows(t *testing.T, steps []step) (sum int) {
	for _, s := range steps {
		n, err := rig.QueryValue[int](t.Context(), s.at, "SELECT COUNT(*) FROM "+s.table)
		rig.Must(t, err)
		sum += n
	}
	return sum
}
