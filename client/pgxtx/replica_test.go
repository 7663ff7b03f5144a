package pgxtx_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// readAt is what alice has, and the port of the server that said so.
func readAt(
	t *testing.T, ctx context.Context, c *client.Client, db *pgxtx.DB, level client.Level,
) (alice, port int) {
	t.Helper()
	err := c.ReadTx(ctx, func(ctx context.Context) error {
		return db.QueryRow(ctx, `SELECT bal, current_setting('port')::int FROM acct
			WHERE id = 'alice'`).Scan(&alice, &port)
	}, db, level)
	if err != nil {
		t.Errorf("%v: %v", level, err)
	}
	return alice, port
}

// TestReplicas: a replica that lags shows the past, but not to a session that has seen more.
func TestReplicas(t *testing.T) {
	bk, _ := newReader(t, nil)
	standby := testdb.StartPostgres(t, pghost.Config{Name: "standby", StandbyOf: srvA})
	pool := newPool(t, standby)
	want := func(ctx context.Context, level client.Level, alice int, at *pghost.Server) {
		t.Helper()
		db := pgxtx.New("bank_a", bk.PoolA, pgxtx.Replicas(pool))
		if at == standby {
			pgxtx.WaitLongForReplicas(db)
		}
		if bal, port := readAt(t, ctx, bk.Client, db, level); bal != alice || port != at.Port() {
			t.Errorf("%v: alice has %d at port %d, want %d at %s", level, bal, port, alice,
				at.Name())
		}
	}
	eventually(t, "the standby has the accounts", func() bool {
		return scan[int](t, standby, `SELECT count(*) FROM acct`) == 2
	})
	exec(t, standby, `SELECT pg_wal_replay_pause()`)
	eventually(t, "the replay pauses", func() bool {
		return scan[string](t, standby, `SELECT pg_get_wal_replay_pause_state()`) == "paused"
	})
	ctx, session := client.WithSession(t.Context())
	if err := bk.Client.InTx(ctx, bk.Transfer); err != nil {
		t.Fatal(err)
	}
	want(t.Context(), client.Eventual, 100, standby)
	want(t.Context(), client.ReadCommitted, 70, srvA)
	want(ctx, client.Eventual, 70, srvA)

	elsewhere, _, err := client.ContinueSession(t.Context(), session.Token())
	if err != nil {
		t.Fatal(err)
	}
	want(elsewhere, client.Eventual, 70, srvA)
	testSecondLookElsewhere(t, bk, pool)
	testSessionAtStandby(t, elsewhere, bk, standby)
	want(elsewhere, client.Eventual, 70, standby)
	testNoSnapshotAtStandby(t, bk, pool)

	if err := standby.Promote(t.Context()); err != nil {
		t.Fatal(err)
	}
	want(t.Context(), client.Eventual, 70, standby)
	want(elsewhere, client.Eventual, 70, srvA)
	testSecondLookElsewhere(t, bk, pool)
	testOnlyReplicaIsBehind(t, elsewhere, bk, pool)
}

// The replica's deadline is compared with the clock before and after, so a stall changes nothing.
func TestReplicaGetsOneSecond(t *testing.T) {
	bk, _ := newReader(t, nil)
	var acquire lastAcquire
	down := newPool(t, srvA, func(c *pgxpool.Config) {
		c.ConnConfig.Port, c.ConnConfig.Tracer = 1, &acquire
	})
	db := pgxtx.New("bank_a", bk.PoolA, pgxtx.Replicas(down))
	before := time.Now()
	if alice, _ := readAt(t, t.Context(), bk.Client, db, client.Eventual); alice != 100 {
		t.Errorf("alice has %d, want the primary's 100", alice)
	}
	if set := acquire.deadline.Add(-time.Second); set.Before(before) || set.After(acquire.at) {
		t.Errorf("the replica was given %v, want 1s", acquire.deadline.Sub(acquire.at))
	}
}

// lastAcquire records when a pool was asked for a connection, and with which deadline.
type lastAcquire struct {
	pgx.QueryTracer // never called: the pool does not connect
	at, deadline    time.Time
}

func (a *lastAcquire) TraceAcquireStart(
	ctx context.Context, _ *pgxpool.Pool, _ pgxpool.TraceAcquireStartData,
) context.Context {
	a.at = time.Now()
	a.deadline, _ = ctx.Deadline()
	return ctx
}

func (*lastAcquire) TraceAcquireEnd(context.Context, *pgxpool.Pool, pgxpool.TraceAcquireEndData) {}

func testNoSnapshotAtStandby(t *testing.T, bk *banktest.World, standby *pgxpool.Pool) {
	t.Helper()
	for _, level := range []client.Level{client.RepeatableRead, client.Strict} {
		err := bk.Client.ReadTx(t.Context(), bk.Transfer, pgxtx.New("bank_a", standby), bk.B, level)
		if !errors.Is(err, client.ErrNoSnapshot) || !strings.Contains(err.Error(), "a standby") {
			t.Errorf("%v at a standby: %v", level, err)
		}
	}
}

// testOnlyReplicaIsBehind: there is no primary that could help.
func testOnlyReplicaIsBehind(
	t *testing.T, ctx context.Context, bk *banktest.World, replica *pgxpool.Pool,
) {
	t.Helper()
	down := newPool(t, srvA, func(c *pgxpool.Config) { c.ConnConfig.Port = 1 })
	err := bk.Client.ReadTx(ctx, bk.Transfer, pgxtx.New("bank_a", down, pgxtx.Replicas(replica)),
		client.Eventual)
	if err == nil || !strings.Contains(err.Error(), "the replica is on timeline 2") {
		t.Errorf("error %v", err)
	}
}

// testSessionAtStandby: a pool that leads to a standby is no primary that has everything. The
// replay is paused, and goes on between the begin of a read and the question for its position.
func testSessionAtStandby(
	t *testing.T, ctx context.Context, bk *banktest.World, standby *pghost.Server,
) {
	t.Helper()
	err := bk.Client.ReadTx(ctx, bk.Transfer, pgxtx.New("bank_a", newPool(t, standby)),
		client.Eventual)
	if !errors.Is(err, client.ErrNoSnapshot) ||
		!strings.Contains(err.Error(), "the replica lacks") {
		t.Errorf("a read at a standby that is behind: %v", err)
	}
	resume := sync.OnceFunc(func() {
		// The session's position may be in WAL that is only sent once a commit has flushed it.
		exec(t, srvA, `SELECT pg_logical_emit_message(true, 'test', '')`)
		exec(t, standby, `SELECT pg_wal_replay_resume()`)
		eventually(t, "the standby has the transfer", func() bool {
			return scan[int](t, standby, alices) == 70
		})
	})
	pool := newPool(t, standby, func(c *pgxpool.Config) { c.ConnConfig.Tracer = onSight(resume) })
	// The check of a lock's token opens the snapshot with BEGIN.
	locked := client.WithLockToken(ctx, txn.LockToken{Name: t.Name(), Token: 1})
	db := pgxtx.WaitLongForReplicas(pgxtx.New("bank_a", bk.PoolA, pgxtx.Replicas(pool)))
	bal, port := readAt(t, locked, bk.Client, db, client.Eventual)
	if bal != 70 || port != standby.Port() {
		t.Errorf("alice has %d at port %d, want the 70 that the session has seen, at %d", bal, port,
			standby.Port())
	}
}

// onSight is called before a session is asked for its snapshot and position.
type onSight func()

func (f onSight) TraceQueryStart(
	ctx context.Context, _ *pgx.Conn, d pgx.TraceQueryStartData,
) context.Context {
	if d.SQL == pgbranch.SightSQL {
		f()
	}
	return ctx
}

func (onSight) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

// testSecondLookElsewhere: another server does not say that nothing has committed at the first.
func testSecondLookElsewhere(t *testing.T, bk *banktest.World, other *pgxpool.Pool) {
	t.Helper()
	var saw pgbranch.Sight
	look := func(pool *pgxpool.Pool, f func(*pgconn.PgConn) error) {
		t.Helper()
		err := pool.AcquireFunc(t.Context(), func(c *pgxpool.Conn) error {
			return f(c.Conn().PgConn())
		})
		if err != nil {
			t.Error(err)
		}
	}
	look(bk.PoolA, func(pg *pgconn.PgConn) (err error) {
		saw, err = pgbranch.See(t.Context(), pg)
		return err
	})
	for pool, want := range map[*pgxpool.Pool]bool{bk.PoolA: false, other: true} {
		look(pool, func(pg *pgconn.PgConn) error {
			changed, err := pgbranch.CommittedSince(t.Context(), pg, saw)
			if changed != want {
				t.Errorf("changed is %v, want %v", changed, want)
			}
			return err
		})
	}
}
