//go:build integration || soak

package pooler

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/participant/postgres"
)

// gavel is a coordinator whose own connections lead to the server itself, with 1000 for each of
// alice and bob.
func gavel(t *testing.T) *gaveltest.Gavel {
	t.Helper()
	var resources []gaveltest.Resource
	for _, name := range banks {
		err := srv.Exec(t.Context(), name,
			`TRUNCATE acct; INSERT INTO acct VALUES ('alice', 1000), ('bob', 1000)`)
		if err != nil {
			t.Fatal(err)
		}
		r, err := postgres.Open(t.Context(), postgres.Config{Name: name,
			DSN: srv.DSN(name) + "&user=gavel", OwnerRole: "gavel_owner"})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := r.Close(); err != nil {
				t.Error(err)
			}
		})
		resources = append(resources, gaveltest.Of(name, r))
	}
	return gaveltest.New(t, resources...)
}

// pools are those of an application whose addresses lead to pgbouncer.
func pools(t *testing.T, mode string, how pgx.QueryExecMode) (pools [2]*pgxpool.Pool) {
	t.Helper()
	for i, name := range banks {
		config, err := pgxpool.ParseConfig(fmt.Sprintf("postgres://app@%s/%s_%s",
			bouncer, mode, name))
		if err != nil {
			t.Fatal(err)
		}
		config.MaxConns = clients
		config.ConnConfig.DefaultQueryExecMode = how
		if pools[i], err = pgxpool.NewWithConfig(context.Background(), config); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pools[i].Close)
	}
	return pools
}

const (
	clients, transfers = 5, 8
	change             = `UPDATE acct SET bal = bal + $1 WHERE id = $2 RETURNING bal`
)

// move is what a transfer does at one of the banks. The first statement of a branch is sent in
// another way than the second one.
type move func(ctx context.Context, bank int, amount int, who string) error

func moves(t *testing.T, pools [2]*pgxpool.Pool) map[string]move {
	var p [2]*pgxtx.DB
	var s [2]*sqltx.DB
	for i, name := range banks {
		p[i] = pgxtx.New(name, pools[i])
		standard := stdlib.OpenDBFromPool(pools[i])
		t.Cleanup(func() {
			if err := standard.Close(); err != nil {
				t.Error(err)
			}
		})
		s[i] = sqltx.New(name, standard, sqltx.PostgreSQL)
	}
	return map[string]move{
		"pgxtx": func(ctx context.Context, bank, amount int, who string) error {
			var bal int64
			if err := p[bank].QueryRow(ctx, change, amount, who).Scan(&bal); err != nil {
				return err
			}
			b := &pgx.Batch{}
			b.Queue(change, 1, who)
			b.Queue(change, -1, who)
			return p[bank].SendBatch(ctx, b).Close()
		},
		"sqltx": func(ctx context.Context, bank, amount int, who string) error {
			var bal int64
			if err := s[bank].QueryRowContext(ctx, change, amount, who).Scan(&bal); err != nil {
				return err
			}
			_, err := s[bank].ExecContext(ctx, change, 0, who)
			return err
		},
	}
}

func everyMode(t *testing.T, mode string, f func(*testing.T, [2]*pgxpool.Pool)) {
	for _, how := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement,
		pgx.QueryExecModeCacheDescribe, pgx.QueryExecModeDescribeExec, pgx.QueryExecModeExec,
		pgx.QueryExecModeSimpleProtocol} {
		t.Run(mode+"/"+strings.ReplaceAll(how.String(), " ", "_"), func(t *testing.T) {
			f(t, pools(t, mode, how))
		})
	}
}

// TestTransfersCommit: more clients than connections, so that each transaction meets another
// backend than the last one of its client.
func TestTransfersCommit(t *testing.T) {
	g := gavel(t)
	for _, mode := range modes[:2] {
		everyMode(t, mode, func(t *testing.T, pools [2]*pgxpool.Pool) {
			for name, do := range moves(t, pools) {
				t.Run(name, func(t *testing.T) {
					var join sync.WaitGroup
					for range clients {
						join.Go(func() { transferAll(t, client.New(g), do) })
					}
					join.Wait()
				})
			}
		})
	}
}

func transferAll(t *testing.T, c *client.Client, do move) {
	for range transfers {
		err := c.InTx(t.Context(), func(ctx context.Context) error {
			if err := do(ctx, 0, -1, "alice"); err != nil {
				return err
			}
			return do(ctx, 1, 1, "bob")
		})
		if err != nil {
			t.Error(err)
		}
	}
}

// TestReads: a snapshot is opened, and compared, through the pooler as well.
func TestReads(t *testing.T) {
	g := gavel(t)
	const sum = `SELECT sum(bal)::bigint FROM acct`
	for _, mode := range modes[:2] {
		everyMode(t, mode, func(t *testing.T, pools [2]*pgxpool.Pool) {
			a := pgxtx.New("bank_a", pools[0])
			standard := stdlib.OpenDBFromPool(pools[1])
			defer standard.Close()
			b := sqltx.New("bank_b", standard, sqltx.PostgreSQL)
			var both [2]int64
			err := client.New(g).ReadTx(t.Context(), func(ctx context.Context) error {
				return errors.Join(a.QueryRow(ctx, sum).Scan(&both[0]),
					b.QueryRowContext(ctx, sum).Scan(&both[1]))
			}, a, b, client.Strict)
			if err != nil || both != [2]int64{2000, 2000} {
				t.Errorf("read %d: %v", both, err)
			}
		})
	}
}

// TestPreparedStatementsStay: what an application has prepared on its connections is there in
// session mode, where a backend belongs to one client.
func TestPreparedStatementsStay(t *testing.T) {
	g := gavel(t)
	pool := pools(t, "session", pgx.QueryExecModeCacheStatement)[0]
	config := pool.Config()
	config.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
		_, err := conn.Prepare(ctx, "change", change)
		return err
	}
	pool.Close()
	prepared, err := pgxpool.NewWithConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer prepared.Close()
	db := pgxtx.New("bank_a", prepared)
	for range 3 {
		err := client.New(g).InTx(t.Context(), func(ctx context.Context) error {
			if _, err := db.Exec(ctx, "change", 0, "alice"); err != nil {
				return err
			}
			b := &pgx.Batch{}
			b.Queue(change, 0, "bob")
			return db.SendBatch(ctx, b).Close()
		})
		if err != nil {
			t.Error(err)
		}
	}
}

// TestStatementModeIsRefused: it knows no transactions, and says so before anything is done.
func TestStatementModeIsRefused(t *testing.T) {
	g := gavel(t)
	everyMode(t, "statement", func(t *testing.T, pools [2]*pgxpool.Pool) {
		for name, do := range moves(t, pools) {
			err := client.New(g).InTx(t.Context(), func(ctx context.Context) error {
				return do(ctx, 0, -1, "alice")
			})
			aborted, ok := errors.AsType[*client.AbortedError](err)
			if !ok || aborted.Resource != "bank_a" || aborted.SQLState != protocolViolation {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
	unchanged := `DO $$ BEGIN ASSERT (SELECT min(bal) = 1000 FROM acct); END $$`
	if err := srv.Exec(t.Context(), "bank_a", unchanged); err != nil {
		t.Error(err)
	}
}

// TestCoordinatorConnectsDirectly: its locks would be those of whoever shares the connection.
func TestCoordinatorConnectsDirectly(t *testing.T) {
	for _, mode := range modes {
		dsn := fmt.Sprintf("postgres://gavel@%s/%s_bank_a", bouncer, mode)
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
	c := client.New(struct{ client.Decider }{gavel(t)},
		client.GlobalIsolation(client.Serializable), client.Retry(client.MaxRetries))
	for name, do := range moves(t, pools(t, "transaction", pgx.QueryExecModeCacheStatement)) {
		err := c.InTx(t.Context(), func(ctx context.Context) error {
			return errors.Join(do(ctx, 0, 0, "alice"), srv.Exec(ctx, banks[0], `DO $$BEGIN
				ASSERT EXISTS (SELECT FROM pg_locks WHERE relation = 'gavel.watched'::regclass),
					'the branch has a backend before its watcher'; END$$`))
		})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		var join sync.WaitGroup
		for range clients {
			join.Go(func() { transferAll(t, c, do) })
		}
		join.Wait()
	}
}

// TestSerializableImportsSnapshots: with marks, branches may take all backends.
func TestSerializableImportsSnapshots(t *testing.T) {
	p := pools(t, "transaction", pgx.QueryExecModeCacheStatement)
	a, b := pgxtx.New(banks[0], p[0]), pgxtx.New(banks[1], p[1])
	c := client.New(gavel(t), client.GlobalIsolation(client.Serializable, a, b),
		client.Retry(client.MaxRetries))
	do := moves(t, p)["pgxtx"]
	var join sync.WaitGroup
	for range clients {
		join.Go(func() { transferAll(t, c, do) })
		join.Go(func() {
			err := c.ReadTx(t.Context(), func(ctx context.Context) error {
				return a.QueryRow(ctx, "SELECT count(*) FROM acct").Scan(new(int))
			}, a, b, client.Serializable)
			if err != nil {
				t.Error(err)
			}
		})
	}
	join.Wait()
}
