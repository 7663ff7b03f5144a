//go:build integration || soak

package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

const (
	insertEffect = "INSERT INTO effects VALUES ($1)"
	countEffect  = "SELECT count(*) FROM effects WHERE key = $1"
)

func openPool(t *testing.T, dsn string) *pgxpool.Pool {
	t.Helper()
	pool, err := pgxpool.New(context.Background(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return pool
}

// blockable is a resource whose commits can be kept from reaching it.
type blockable struct {
	*postgres.Resource
	isBlocked atomic.Bool
}

func (r *blockable) Commit(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	if r.isBlocked.Load() {
		return nil, errors.New("the test blocks commits")
	}
	return r.Resource.Commit(ctx, f, b)
}

// openManagedBanks returns two databases of s, one for each driver of the SDK, and the resource of
// the second database.
func openManagedBanks(t *testing.T, s *pghost.Server) (*banktest.World, *blockable) {
	t.Helper()
	connect(t, s, "admin").run("CREATE DATABASE b")
	err := s.Exec(t.Context(), "b", `CREATE TABLE effects (key text PRIMARY KEY);
		GRANT ALL ON effects TO app;`+testdb.HideWAL())
	if err != nil {
		t.Fatal(err)
	}
	second := config(s)
	second.Name, second.DSN = "bank_b", s.DSN("b")+"&user=gavel"
	w := &banktest.World{T: t, PoolA: openPool(t, dsn(s, "app")),
		PoolB: openPool(t, s.DSN("b")+"&user=app")}
	standard := stdlib.OpenDBFromPool(w.PoolB)
	t.Cleanup(func() { standard.Close() })
	w.A, w.SQLB = pgxtx.New("bank_a", w.PoolA), sqltx.New("bank_b", standard, sqltx.PostgreSQL)
	b := &blockable{Resource: openResource(t, second)}
	w.SetDecider(gaveltest.New(t, gaveltest.Of("bank_a", openResource(t, config(s))),
		gaveltest.Of("bank_b", b)))
	return w, b
}

func insertAtBoth(t *testing.T, w *banktest.World, key string, options ...client.Option) {
	t.Helper()
	err := w.Client.InTx(t.Context(), func(ctx context.Context) error {
		if _, err := w.A.Exec(ctx, insertEffect, key); err != nil {
			return err
		}
		_, err := w.SQLB.ExecContext(ctx, insertEffect, key)
		return err
	}, options...)
	if err != nil {
		t.Fatalf("%s: %v", key, err)
	}
}

// countAtBoth reads both databases at one moment.
func countAtBoth(t *testing.T, w *banktest.World, key string) int {
	t.Helper()
	var a, b int
	err := w.Client.ReadTx(t.Context(), func(ctx context.Context) error {
		return errors.Join(w.A.QueryRow(ctx, countEffect, key).Scan(&a),
			w.SQLB.QueryRowContext(ctx, countEffect, key).Scan(&b))
	}, w.A, w.SQLB, client.Strict)
	if err != nil {
		t.Fatalf("read %s: %v", key, err)
	}
	return a + b
}

func TestManagedTransfersSurviveKills(t *testing.T) {
	t.Parallel()
	s := startAurora(t)
	declareLossless(t, s)
	w, second := openManagedBanks(t, s)
	for key, option := range map[string]client.Option{
		"classic": client.Plan(txn.PlanClassic), "decided": client.Ack(txn.AckDecided),
		"delegate": client.Delegate("bank_a"),
		"barriers": client.GlobalIsolation(client.ReadCommitted),
	} {
		if insertAtBoth(t, w, key, option); countAtBoth(t, w, key) != 2 {
			t.Errorf("%s: the transfer is not at both databases", key)
		}
	}
	err := w.Client.InTx(t.Context(), func(ctx context.Context) error {
		_, err := w.A.Exec(ctx, insertEffect, "alone")
		return err
	})
	if err != nil || countAtBoth(t, w, "alone") != 1 {
		t.Errorf("a commit in one phase: %v", err)
	}

	var result txn.Result
	second.isBlocked.Store(true)
	insertAtBoth(t, w, "killed", client.Ack(txn.AckDecided), client.Report(&result))
	s.Kill()
	if err := s.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	if connect(t, s, "app").run(`SELECT count(*) FROM pg_prepared_xacts
		WHERE database = 'b' AND gid LIKE 'gavel1.%'`) != "1" {
		t.Error("no branch is left to recover")
	}
	gavel := w.Decider.(*gaveltest.Gavel)
	gavel.Restart()
	second.isBlocked.Store(false)
	gavel.Settle()
	w.PoolA.Reset()
	w.PoolB.Reset()
	result, err = gavel.Outcome(t.Context(), result.ID)
	if err != nil || result.Outcome != txn.OutcomeCommitted || countAtBoth(t, w, "killed") != 2 {
		t.Errorf("after the kills: %+v, %v", result, err)
	}
}

// startReplica starts a synchronous standby that has applied all that there is.
func startReplica(t *testing.T, primary *pghost.Server) *pghost.Server {
	t.Helper()
	s := testdb.StartPostgres(t, pghost.Config{Name: "replica", StandbyOf: primary})
	err := primary.Configure(t.Context(), map[string]string{"synchronous_standby_names": "*"})
	if err != nil {
		t.Fatal(err)
	}
	observer := connect(t, primary, "postgres")
	await(t, "a synchronous standby", func() bool {
		return observer.run("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync' "+
			"AND current_setting('synchronous_standby_names') <> ''") == "1"
	})
	return s
}

// A failover that keeps the declaration's promise needs no operator and no history.
func TestManagedFailoverKeepsEvidence(t *testing.T) {
	t.Parallel()
	s := startAurora(t)
	declareLossless(t, s)
	replica, app, f := startReplica(t, s), connect(t, s, "app"), newFence()
	open, committed := app.prepare("gavel_owner"), app.prepare("gavel_owner")
	rolledBack, delegated := app.prepare("gavel_owner"), app.decide()
	old := openResource(t, config(s))
	standing(t, old.Commit, f, committed, txn.StandingCommitted)
	standing(t, old.Rollback, f, rolledBack, txn.StandingRolledBack)
	s.Kill()
	if err := replica.Promote(t.Context()); err != nil {
		t.Fatal(err)
	}
	c := config(replica)
	c.Expect, c.Seen = old.Seen()
	r := openResource(t, c)
	standing(t, r.Commit, f, open, txn.StandingCommitted)
	standing(t, r.Commit, f, committed, txn.StandingCommitted)
	standing(t, r.Commit, f, rolledBack, txn.StandingRolledBack)
	standing(t, r.Decide, f, delegated, txn.StandingCommitted)
}

// Without positions no replica is known to have what a session has written.
func TestManagedSessionReadsNoReplica(t *testing.T) {
	t.Parallel()
	s := startAurora(t)
	declareLossless(t, s)
	replica := startReplica(t, s)
	connect(t, replica, "postgres").run("SELECT pg_wal_replay_pause()")
	replicaPool := openPool(t, dsn(replica, "app"))
	bank := pgxtx.New("bank_a", openPool(t, dsn(s, "app")), pgxtx.Replicas(replicaPool))
	c := client.New(gaveltest.New(t, gaveltest.Of("bank_a", openResource(t, config(s)))))
	inSession, _ := client.WithSession(t.Context())
	err := c.InTx(inSession, func(ctx context.Context) error {
		_, err := bank.Exec(ctx, insertEffect, "mine")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	read := func(ctx context.Context, db *pgxtx.DB) (n int, err error) {
		err = c.ReadTx(ctx, func(ctx context.Context) error {
			return db.QueryRow(ctx, countEffect, "mine").Scan(&n)
		}, db, client.Eventual)
		return n, err
	}
	// This also connects, which then takes nothing of the second that a read gives a replica.
	if n, err := read(t.Context(), pgxtx.New("bank_a", replicaPool)); n != 0 || err != nil {
		t.Fatalf("the paused replica: %d rows, %v; want none", n, err)
	}
	if n, err := read(t.Context(), bank); n != 0 || err != nil {
		t.Errorf("a read outside of the session is not served by the replica: %d, %v", n, err)
	}
	if n, err := read(inSession, bank); n != 1 || err != nil {
		t.Errorf("the session does not read its own write: %d, %v", n, err)
	}
	_, err = read(inSession, pgxtx.New("bank_a", replicaPool))
	if !errors.Is(err, client.ErrNoSnapshot) ||
		!strings.Contains(fmt.Sprint(err), "without WAL positions") {
		t.Errorf("a session with only a replica: %v", err)
	}
	reports, err := postgres.NewReadOnly(config(replica))
	if err != nil {
		t.Fatal(err)
	}
	defer reports.Close()
	d, err := reports.Describe(t.Context())
	if err != nil || len(d.Checks) != 2 || d.Checks[0].Level != participant.LevelOK ||
		!d.Checks[1].Skipped {
		t.Errorf("the replica as a read-only resource: %+v, %v", d.Checks, err)
	}
}
