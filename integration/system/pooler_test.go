//go:build integration || soak

package system

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres"
)

// docs/reference/databases.md has the results of these tests as a table.

var (
	bankNames = [2]string{rig.BankA, rig.BankB}
	poolModes = []string{"session", "transaction", "statement"}
)

// startPooler returns an installation, and the address at which pgbouncer has its databases as
// MODE_NAME. The coordinator connects directly.
func startPooler(t *testing.T) (r *rig.Rig, g *gaveltest.Gavel, pooler string) {
	t.Helper()
	r = rig.New(t, rig.Config{Template: true, OneServer: true})
	databases := map[string]string{}
	for _, mode := range poolModes {
		size := 3 // This is fewer than the clients.
		if mode == "session" {
			size = pooledClients
		}
		for _, d := range r.Databases {
			databases[mode+"_"+d.Name] = fmt.Sprintf("dbname=%s user=app pool_mode=%s pool_size=%d",
				d.Database, mode, size)
		}
	}
	pooler = testdb.StartPgbouncer(t, r.Databases[0].Server(), databases)
	return r, openTestCoordinator(t, r, rig.OwnerRole), pooler
}

// openPools returns the pools of an application that connects to pgbouncer.
func openPools(t *testing.T, pooler, mode string, how pgx.QueryExecMode) (pools [2]*pgxpool.Pool) {
	t.Helper()
	for i, name := range bankNames {
		config, err := pgxpool.ParseConfig(fmt.Sprintf("postgres://app@%s/%s_%s",
			pooler, mode, name))
		must(t, err)
		config.MaxConns = pooledClients
		config.ConnConfig.DefaultQueryExecMode = how
		if pools[i], err = pgxpool.NewWithConfig(context.Background(), config); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pools[i].Close)
	}
	return pools
}

const (
	pooledClients, transfersPerClient = 5, 8

	changeSQL = `UPDATE account SET balance = balance + $1 WHERE id = $2 RETURNING balance`
)

// moveFunc is the work of a transfer at one bank. A branch sends its first statement in another way
// than its second.
type moveFunc func(ctx context.Context, bank int, amount int, account int) error

func newMoveFuncs(t *testing.T, pools [2]*pgxpool.Pool) map[string]moveFunc {
	var p [2]*pgxtx.DB
	var s [2]*sqltx.DB
	for i, name := range bankNames {
		p[i] = pgxtx.New(name, pools[i])
		s[i] = openSQLTx(t, name, pools[i])
	}
	return map[string]moveFunc{
		"pgxtx": func(ctx context.Context, bank, amount int, account int) error {
			var bal int64
			if err := p[bank].QueryRow(ctx, changeSQL, amount, account).Scan(&bal); err != nil {
				return err
			}
			b := &pgx.Batch{}
			b.Queue(changeSQL, 1, account)
			b.Queue(changeSQL, -1, account)
			return p[bank].SendBatch(ctx, b).Close()
		},
		"sqltx": func(ctx context.Context, bank, amount int, account int) error {
			var bal int64
			err := s[bank].QueryRowContext(ctx, changeSQL, amount, account).Scan(&bal)
			if err != nil {
				return err
			}
			_, err = s[bank].ExecContext(ctx, changeSQL, 0, account)
			return err
		},
	}
}

func forEachExecMode(t *testing.T, pooler, mode string, f func(*testing.T, [2]*pgxpool.Pool)) {
	for _, how := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement,
		pgx.QueryExecModeCacheDescribe, pgx.QueryExecModeDescribeExec, pgx.QueryExecModeExec,
		pgx.QueryExecModeSimpleProtocol} {
		t.Run(mode+"/"+strings.ReplaceAll(how.String(), " ", "_"), func(t *testing.T) {
			f(t, openPools(t, pooler, mode, how))
		})
	}
}

// TestTransfersCommit: more clients than connections, so that each transaction meets another
// backend than the last one of its client.
func TestTransfersCommit(t *testing.T) {
	t.Parallel()
	_, g, pooler := startPooler(t)
	for _, mode := range poolModes[:2] {
		forEachExecMode(t, pooler, mode, func(t *testing.T, pools [2]*pgxpool.Pool) {
			for name, do := range newMoveFuncs(t, pools) {
				t.Run(name, func(t *testing.T) {
					var join sync.WaitGroup
					for range pooledClients {
						join.Go(func() { transferAll(t, client.New(g), do) })
					}
					join.Wait()
				})
			}
		})
	}
}

func transferAll(t *testing.T, c *client.Client, do moveFunc) {
	for range transfersPerClient {
		err := c.InTx(t.Context(), func(ctx context.Context) error {
			if err := do(ctx, 0, -1, 0); err != nil {
				return err
			}
			return do(ctx, 1, 1, 1)
		})
		if err != nil {
			t.Error(err)
		}
	}
}

// TestReads: a snapshot is opened, and compared, through the pooler as well.
func TestReads(t *testing.T) {
	t.Parallel()
	_, g, pooler := startPooler(t)
	for _, mode := range poolModes[:2] {
		forEachExecMode(t, pooler, mode, func(t *testing.T, pools [2]*pgxpool.Pool) {
			a := pgxtx.New("bank_a", pools[0])
			b := openSQLTx(t, "bank_b", pools[1])
			var both [2]int64
			err := client.New(g).ReadTx(t.Context(), func(ctx context.Context) error {
				return errors.Join(a.QueryRow(ctx, rig.SumSQL).Scan(&both[0]),
					b.QueryRowContext(ctx, rig.SumSQL).Scan(&both[1]))
			}, a, b, client.Strict)
			if err != nil || both != [2]int64{openingSum, openingSum} {
				t.Errorf("read %d: %v", both, err)
			}
		})
	}
}

// TestPreparedStatementsStay: what an application has prepared on its connections is there in
// session mode, where a backend belongs to one client.
func TestPreparedStatementsStay(t *testing.T) {
	t.Parallel()
	_, g, pooler := startPooler(t)
	pool := openPools(t, pooler, "session", pgx.QueryExecModeCacheStatement)[0]
	config := pool.Config()
	config.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
		_, err := conn.Prepare(ctx, "change", changeSQL)
		return err
	}
	pool.Close()
	prepared, err := pgxpool.NewWithConfig(t.Context(), config)
	must(t, err)
	defer prepared.Close()
	db := pgxtx.New("bank_a", prepared)
	for range 3 {
		err := client.New(g).InTx(t.Context(), func(ctx context.Context) error {
			if _, err := db.Exec(ctx, "change", 0, 0); err != nil {
				return err
			}
			b := &pgx.Batch{}
			b.Queue(changeSQL, 0, 1)
			return db.SendBatch(ctx, b).Close()
		})
		if err != nil {
			t.Error(err)
		}
	}
}

// TestStatementModeIsRefused: it knows no transactions, and says so before anything is done.
func TestStatementModeIsRefused(t *testing.T) {
	t.Parallel()
	r, g, pooler := startPooler(t)
	forEachExecMode(t, pooler, "statement", func(t *testing.T, pools [2]*pgxpool.Pool) {
		for name, do := range newMoveFuncs(t, pools) {
			err := client.New(g).InTx(t.Context(), func(ctx context.Context) error {
				return do(ctx, 0, -1, 0)
			})
			aborted, ok := errors.AsType[*client.AbortedError](err)
			if !ok || aborted.Resource != "bank_a" || aborted.SQLState != protocolViolation {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
	wantChanges(t, r, 0)
}

// TestCoordinatorConnectsDirectly: its locks would be those of whoever shares the connection.
func TestCoordinatorConnectsDirectly(t *testing.T) {
	t.Parallel()
	_, _, pooler := startPooler(t)
	for _, mode := range poolModes {
		dsn := fmt.Sprintf("postgres://gavel@%s/%s_bank_a", pooler, mode)
		_, err := postgres.Open(t.Context(), postgres.Config{Name: "bank_a", DSN: dsn})
		if !errors.Is(err, postgres.ErrPooler) {
			t.Errorf("%s: %v", mode, err)
		}
	}
}

// protocolViolation is the SQLSTATE by which pgbouncer refuses BEGIN in statement mode.
const protocolViolation = "08P01"

// TestSerializableTransfersCommit: branches must leave a backend for their watcher.
func TestSerializableTransfersCommit(t *testing.T) {
	t.Parallel()
	r, g, pooler := startPooler(t)
	pools := openPools(t, pooler, "transaction", pgx.QueryExecModeCacheStatement)
	c := client.New(struct{ client.Decider }{g},
		client.GlobalIsolation(client.Serializable), client.Retry(client.MaxRetries))
	for name, do := range newMoveFuncs(t, pools) {
		err := c.InTx(t.Context(), func(ctx context.Context) error {
			return errors.Join(do(ctx, 0, 0, 0), r.Databases[0].Exec(ctx, `DO $$BEGIN
				ASSERT EXISTS (SELECT FROM pg_locks WHERE relation = 'gavel.watched'::regclass
					AND database = (SELECT oid FROM pg_database
						WHERE datname = current_database())),
					'the branch has a backend before its watcher'; END$$`))
		})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		var join sync.WaitGroup
		for range pooledClients {
			join.Go(func() { transferAll(t, c, do) })
		}
		join.Wait()
	}
}

// TestSerializableImportsSnapshots: with marks, branches may take all backends.
func TestSerializableImportsSnapshots(t *testing.T) {
	t.Parallel()
	_, g, pooler := startPooler(t)
	p := openPools(t, pooler, "transaction", pgx.QueryExecModeCacheStatement)
	a, b := pgxtx.New(bankNames[0], p[0]), pgxtx.New(bankNames[1], p[1])
	c := client.New(g, client.GlobalIsolation(client.Serializable, a, b),
		client.Retry(client.MaxRetries))
	do := newMoveFuncs(t, p)["pgxtx"]
	var join sync.WaitGroup
	for range pooledClients {
		join.Go(func() { transferAll(t, c, do) })
		join.Go(func() {
			err := c.ReadTx(t.Context(), func(ctx context.Context) error {
				return a.QueryRow(ctx, "SELECT count(*) FROM account").Scan(new(int))
			}, a, b, client.Serializable)
			if err != nil {
				t.Error(err)
			}
		})
	}
	join.Wait()
}

func TestSlowStatementTakesNoSecondConnectionOfAPooler(t *testing.T) {
	t.Parallel()
	_, g, pooler := startPooler(t)
	for _, how := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement,
		pgx.QueryExecModeExec} {
		pool := openPools(t, pooler, "transaction", how)[0]
		must(t, client.New(g).InTx(t.Context(), func(ctx context.Context) error {
			_, err := pgxtx.New(rig.BankA, pool).Exec(ctx, "SELECT pg_sleep(1)")
			return err
		}))
		if n := pool.Stat().AcquireCount(); n != 1 {
			t.Errorf("%v: the transaction took %d connections, want 1", how, n)
		}
	}
}

func TestServiceThatWaitsForItsCallerIsNotRetryableThroughAPooler(t *testing.T) {
	t.Parallel()
	r, g, pooler := startPooler(t)
	pool := openPools(t, pooler, "transaction", pgx.QueryExecModeExec)[0]
	c, db := client.New(g), pgxtx.New(rig.BankA, pool)
	update := func(ctx context.Context) error {
		_, err := db.Exec(ctx, "SET LOCAL lock_timeout = '3s'; UPDATE account SET balance = 0")
		return err
	}
	err := c.InTx(t.Context(), func(ctx context.Context) error {
		must(t, update(ctx))
		call, err := client.Carry(ctx)
		must(t, err)
		return call.Done(c.TakePart(t.Context(), call.ID(), call.Remaining(), update))
	})
	a, ok := errors.AsType[*client.AbortedError](err)
	if !ok || a.SQLState != "55P03" || a.Retryable {
		t.Errorf("got %#v, want a final lock timeout", err)
	}
	if n := pool.Stat().AcquireCount(); n != 2 {
		t.Errorf("caller and service took %d connections, want 2", n)
	}
	wantChanges(t, r, 0)
}
