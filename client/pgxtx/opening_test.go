package pgxtx_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
)

const (
	lockOnce = `LOCK TABLE once IN EXCLUSIVE MODE`
	// checkTag fails unless the branch has its tag, and the session its own name.
	checkTag = `SELECT 1 / count(*) FROM pg_locks WHERE locktype = 'advisory'
		AND pid = pg_backend_pid() AND current_setting('application_name') NOT LIKE 'gavel %'`
)

func execAll(ctx context.Context, db *pgxtx.DB, texts ...string) error {
	for _, text := range texts {
		if _, err := db.Exec(ctx, text); err != nil {
			return err
		}
	}
	return nil
}

// prepareGuard gives each connection a prepared statement with the name guard.
func prepareGuard(sql string) func(*pgxpool.Config) {
	return func(c *pgxpool.Config) {
		c.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
			_, err := conn.Prepare(ctx, "guard", sql)
			return err
		}
	}
}

// openings are ways to lock a table before the first query.
func openings() map[string]func(context.Context, *pgxtx.DB) error {
	texts := func(all ...string) func(context.Context, *pgxtx.DB) error {
		return func(ctx context.Context, db *pgxtx.DB) error { return execAll(ctx, db, all...) }
	}
	return map[string]func(context.Context, *pgxtx.DB) error{
		"alone":    texts(lockOnce),
		"settings": texts(`SET LOCAL a.b = 1`, `SET TRANSACTION DEFERRABLE`, lockOnce),
		"one text": texts(`SET LOCAL a.b = ';'; ` + lockOnce + `; SELECT 1`),
		"a role":   texts(lockOnce, `SET LOCAL ROLE gavel_owner`, `SELECT 1`, `RESET ROLE`),
		"undone":   texts(`SAVEPOINT s`, lockOnce, `SELECT 1`, `ROLLBACK TO s`),
		"a name":   texts("guard"),
		"a name in a batch": func(ctx context.Context, db *pgxtx.DB) error {
			var b pgx.Batch
			b.Queue("guard")
			return db.SendBatch(ctx, &b).Close()
		},
		"Prepare": func(ctx context.Context, db *pgxtx.DB) error {
			tx, err := db.Tx(ctx)
			if err == nil {
				_, err = tx.Prepare(ctx, "update guard", lockOnce)
			}
			return errors.Join(err, execAll(ctx, db, "update guard"))
		},
		"a query": func(ctx context.Context, db *pgxtx.DB) error {
			rows, _ := db.Query(ctx, lockOnce)
			rows.Close()
			return rows.Err()
		},
		"a batch": func(ctx context.Context, db *pgxtx.DB) error {
			var b pgx.Batch
			b.Queue(lockOnce)
			return db.SendBatch(ctx, &b).Close()
		},
		"a savepoint": func(ctx context.Context, db *pgxtx.DB) error {
			tx, err := db.Tx(ctx)
			if err != nil {
				return err
			}
			return pgx.BeginFunc(ctx, tx, func(inner pgx.Tx) error {
				_, err := inner.Exec(ctx, lockOnce)
				return err
			})
		},
	}
}

// insertUnderLock inserts a row into once, and commits when isReady is true.
func insertUnderLock(t *testing.T, isReady func() bool) (wait func()) {
	t.Helper()
	tx, err := newPool(t, srvA).Begin(t.Context())
	if err == nil {
		_, err = tx.Exec(t.Context(), `INSERT INTO once VALUES (1)`)
	}
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() { _ = tx.Commit(context.Background()) }()
		eventually(t, "the branch waits for the table", isReady)
	}()
	return func() { <-done }
}

func TestSnapshotFollowsLeadingLock(t *testing.T) {
	for name, open := range openings() {
		t.Run(name, func(t *testing.T) {
			bk := newBank(t, prepareGuard(lockOnce))
			fenced, _ := holders(t)
			ctx, cancel := context.WithCancel(fenced)
			defer insertUnderLock(t, func() bool {
				return ctx.Err() != nil ||
					scan[int](t, srvA, `SELECT count(*) FROM pg_locks WHERE NOT granted`) > 0
			})()
			defer cancel()
			var rows int
			err := bk.Client.InTx(ctx, func(ctx context.Context) error {
				return errors.Join(open(ctx, bk.A),
					bk.A.QueryRow(ctx, `SELECT count(*) FROM once`).Scan(&rows),
					execAll(ctx, bk.A, checkTag), bk.Transfer(ctx))
			}, client.Isolation(client.RepeatableRead), client.IdempotencyKey(name, nil))
			if err != nil || rows != 1 {
				t.Errorf("the snapshot is older than the lock: %d rows, %v", rows, err)
			}
		})
	}
}

// TestLateTagTakesNoSnapshot: a wait at one database tags the transaction's other sessions.
func TestLateTagTakesNoSnapshot(t *testing.T) {
	bk := newBank(t)
	defer insertUnderLock(t, func() bool {
		return scan[int](t, srvB, `SELECT count(*) FROM pg_stat_activity JOIN pg_locks USING (pid)
			WHERE locktype = 'advisory' OR application_name LIKE 'gavel %'`) > 0
	})()
	err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		return errors.Join(execAll(ctx, bk.B, `SET LOCAL a.b = 1`), execAll(ctx, bk.A, lockOnce),
			execAll(ctx, bk.B, `SET TRANSACTION ISOLATION LEVEL REPEATABLE READ`, checkTag))
	})
	if err != nil {
		t.Error(err)
	}
}

// TestPostponedFenceStopsPausedHolder, also if no later statement brings the check along.
func TestPostponedFenceStopsPausedHolder(t *testing.T) {
	const write = `UPDATE acct SET bal = 0`
	for i, texts := range [][]string{
		{lockOnce, write}, {lockOnce + "; " + write}, {lockOnce + "; " + write + "; COMMIT"},
	} {
		for _, key := range []string{"", "prepared"} {
			t.Run(fmt.Sprint(i, key), func(t *testing.T) {
				bk := newBank(t)
				older, newer := holders(t)
				// Another process does not know of the newer token, so it does not raise again.
				paused := pgxtx.New("bank_a", newPool(t, srvA))
				run := func(texts ...string) error {
					return bk.Client.InTx(older, func(ctx context.Context) error {
						_ = execAll(ctx, paused, texts...)
						return nil
					}, client.IdempotencyKey(key, nil))
				}
				if err := errors.Join(run(`SELECT 1`),
					bk.Client.InTx(newer, bk.Transfer)); err != nil {
					t.Fatal(err)
				}
				err := run(texts...)
				if err == nil {
					t.Fatal("the older holder has committed")
				}
				wantLost(t, err)
				bk.WantNow(70, 130)
			})
		}
	}
}

// TestTagTravelsWithFirstQueryOfTx: BEGIN, the statement and PREPARE are one packet each.
func TestTagTravelsWithFirstQueryOfTx(t *testing.T) {
	var p packets
	bk := newBank(t, p.into(pgx.QueryExecModeCacheStatement))
	for range 3 {
		p.all.Store(0)
		err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
			tx, err := bk.A.Tx(ctx)
			if err == nil {
				_, err = tx.Exec(ctx, debit+" AND ("+checkTag+") = 1", 1)
			}
			return err
		}, client.IdempotencyKey("k", nil))
		if err != nil {
			t.Fatal(err)
		}
	}
	if got := p.all.Load(); got != 3 {
		t.Errorf("%d packets, want 3", got)
	}
}

// TestSerializableLockLeavesNoPredicateLocks: PostgreSQL 15 and 18 keep those of a prepared
// transaction that got its number before its snapshot.
func TestSerializableLockLeavesNoPredicateLocks(t *testing.T) {
	for _, c := range []struct {
		texts, key string
		isRefused  bool
	}{
		{texts: lockOnce},
		{texts: `SELECT 1|LOCK once`},
		{texts: `LOCK once`, key: "k"},
		{texts: lockOnce + `|LOCK once IN ACCESS EXCLUSIVE MODE; SELECT 1`, key: "k"},
		{texts: `SET TRANSACTION ISOLATION LEVEL REPEATABLE READ|LOCK once`},
		{texts: `LOCK once`, isRefused: true},
		{texts: `SET LOCAL a.b = 1; LOCK once; SELECT 1`, isRefused: true},
		{texts: `SAVEPOINT s|LOCK once|ROLLBACK TO s`, isRefused: true},
		{texts: `guard`, key: "k"},
		{texts: `guard`, isRefused: true},
	} {
		t.Run(c.texts+c.key, func(t *testing.T) {
			bk := newBank(t, prepareGuard(`LOCK once`))
			err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
				return errors.Join(execAll(ctx, bk.A, strings.Split(c.texts, "|")...),
					execAll(ctx, bk.A, `SELECT FROM acct`), bk.Transfer(ctx))
			}, client.Isolation(client.Serializable), client.IdempotencyKey(c.key, nil))
			if (err != nil) != c.isRefused || c.isRefused &&
				(wantAborted(t, err).Retryable || !strings.Contains(err.Error(), "IN EXCLUSIVE")) {
				t.Errorf("error %v, want a refusal: %v", err, c.isRefused)
			}
			if scan[int](t, srvA, `SELECT count(*) FROM pg_locks WHERE mode = 'SIReadLock'`) > 0 {
				t.Error("predicate locks stay")
			}
		})
	}
}

func TestPostponedFenceCannotBeBypassed(t *testing.T) {
	const insert = `INSERT INTO once VALUES (1)`
	// The newer holder commits between the two texts.
	for name, texts := range map[string][2]string{
		"read only":    {`LOCK once; ` + insert + `; SET TRANSACTION READ ONLY`, `SELECT 1`},
		"stray commit": {`SAVEPOINT s; LOCK missing`, `ROLLBACK TO s; ` + insert + `; COMMIT`},
		"Conn":         {`SET LOCAL a.b = c`, insert},
	} {
		t.Run(name, func(t *testing.T) {
			bk := newBank(t)
			older, newer := holders(t)
			db := pgxtx.New("bank_a", newPool(t, srvA))
			err := bk.Client.InTx(older, func(ctx context.Context) error {
				tx, err := db.Tx(ctx)
				if err != nil {
					return err
				}
				_, _ = tx.Exec(ctx, texts[0]) // One of them fails on purpose.
				wantNoErrors(t, bk.Client.InTx(newer, bk.Transfer))
				run := tx.Exec
				if name == "Conn" {
					run = tx.Conn().Exec
				}
				_, err = run(ctx, texts[1])
				return err
			}, client.Isolation(client.RepeatableRead))
			if err == nil || name == "Conn" && !errors.Is(err, client.ErrLockLost) ||
				scan[int](t, srvA, `SELECT count(*) FROM once`) != 0 {
				t.Errorf("the older holder was not fenced: %v", err)
			}
		})
	}
}

func TestEndedContextDoesNotFailTheOpening(t *testing.T) {
	bk := newBank(t)
	wantNoErrors(t, bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		tx, err := bk.A.Tx(ctx)
		if err == nil {
			tx, err = tx.Begin(ctx)
		}
		if err != nil {
			return err
		}
		ended, cancel := context.WithCancel(ctx)
		cancel()
		if _, err := tx.Exec(ended, `SELECT 1`); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		return errors.Join(tx.Rollback(ctx), bk.Transfer(ctx))
	}, client.IdempotencyKey("k", nil)))
	bk.WantNow(70, 130)
}
