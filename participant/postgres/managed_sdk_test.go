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

// auroraBanks are two databases without positions, one for each driver of the SDK.
type auroraBanks struct {
	*gaveltest.Gavel
	server *pghost.Server
	pools  [2]*pgxpool.Pool
	a      *pgxtx.DB
	b      *sqltx.DB
	second *blockable
}

func startAuroraBanks(t *testing.T) *auroraBanks {
	t.Helper()
	s := startAurora(t)
	declareLossless(t, s)
	connect(t, s, "admin").run("CREATE DATABASE b")
	err := s.Exec(t.Context(), "b", `CREATE TABLE effects (key text PRIMARY KEY);
		GRANT ALL ON effects TO app;`+testdb.HideWAL())
	if err != nil {
		t.Fatal(err)
	}
	second := config(s)
	second.Name, second.DSN = "bank_b", s.DSN("b")+"&user=gavel"
	w := &auroraBanks{server: s, second: &blockable{Resource: openResource(t, second)},
		pools: [2]*pgxpool.Pool{openPool(t, dsn(s, "app")), openPool(t, s.DSN("b")+"&user=app")}}
	standard := stdlib.OpenDBFromPool(w.pools[1])
	t.Cleanup(func() { standard.Close() })
	w.a, w.b = pgxtx.New("bank_a", w.pools[0]), sqltx.New("bank_b", standard, sqltx.PostgreSQL)
	w.Gavel = gaveltest.New(t, gaveltest.Of("bank_a", openResource(t, config(s))),
		gaveltest.Of("bank_b", w.second))
	return w
}

func (w *auroraBanks) transfer(t *testing.T, key string, options ...client.Option) {
	t.Helper()
	err := client.New(w).InTx(t.Context(), func(ctx context.Context) error {
		if _, err := w.a.Exec(ctx, insertEffect, key); err != nil {
			return err
		}
		_, err := w.b.ExecContext(ctx, insertEffect, key)
		return err
	}, options...)
	if err != nil {
		t.Fatalf("%s: %v", key, err)
	}
}

// count reads both databases at one moment.
func (w *auroraBanks) count(t *testing.T, key string) int {
	t.Helper()
	var a, b int
	err := client.New(w).ReadTx(t.Context(), func(ctx context.Context) error {
		return errors.Join(w.a.QueryRow(ctx, countEffect, key).Scan(&a),
			w.b.QueryRowContext(ctx, countEffect, key).Scan(&b))
	}, w.a, w.b, client.Strict)
	if err != nil {
		t.Fatalf("read %s: %v", key, err)
	}
	return a + b
}

func TestManagedTransfersSurviveKills(t *testing.T) {
	t.Parallel()
	w := startAuroraBanks(t)
	for key, option := range map[string]client.Option{
		"classic": client.Plan(txn.PlanClassic), "decided": client.Ack(txn.AckDecided),
		"delegate": client.Delegate("bank_a"),
		"barriers": client.GlobalIsolation(client.ReadCommitted),
	} {
		if w.transfer(t, key, option); w.count(t, key) != 2 {
			t.Errorf("%s: the transfer is not at both databases", key)
		}
	}
	err := client.New(w).InTx(t.Context(), func(ctx context.Context) error {
		_, err := w.a.Exec(ctx, insertEffect, "alone")
		return err
	})
	if err != nil || w.count(t, "alone") != 1 {
		t.Errorf("a commit in one phase: %v", err)
	}

	var result txn.Result
	w.second.isBlocked.Store(true)
	w.transfer(t, "killed", client.Ack(txn.AckDecided), client.Report(&result))
	w.server.Kill()
	if err := w.server.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	if connect(t, w.server, "app").run(`SELECT count(*) FROM pg_prepared_xacts
		WHERE database = 'b' AND gid LIKE 'gavel1.%'`) != "1" {
		t.Error("no branch is left to recover")
	}
	w.Restart()
	w.second.isBlocked.Store(false)
	w.Settle()
	w.pools[0].Reset()
	w.pools[1].Reset()
	result, err = w.Outcome(t.Context(), result.ID)
	if err != nil || result.Outcome != txn.OutcomeCommitted || w.count(t, "killed") != 2 {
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
