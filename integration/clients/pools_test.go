//go:build integration || soak

package clients

import (
	"context"
	stdsql "database/sql"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestPoolCycles fills two small pools with transfers in both directions, in each language. The
// drivers of the contract cannot do that, because their programs share large pools.
func TestPoolCycles(t *testing.T) {
	w, a, b := newWorld(t), dsn(direct(), bankA), dsn(direct(), bankB)
	env := []string{"env", "BANK_A=" + a, "BANK_B=" + b,
		"JDBC_A=" + languages.JDBC(t, a), "JDBC_B=" + languages.JDBC(t, b),
		"GAVEL_URL=" + w.coordinators[0].Load().URL() + "," + w.coordinators[1].Load().URL()}
	run := func(t *testing.T, command ...string) {
		t.Log(languages.Output(t, slices.Concat(env, command)...))
	}
	t.Run("pgxtx", func(t *testing.T) { w.checkGoPools(t, openSmallPgxPool) })
	t.Run("sqltx", func(t *testing.T) { w.checkGoPools(t, openSmallSQLPool) })
	t.Run("python", func(t *testing.T) {
		dir := copyClient(t, t.TempDir(), pythonClient)
		run(t, pythonPath(dir), languages.PythonEnvironment(t, root), "-m", "unittest", "--verbose",
			"pool_cycles")
	})
	t.Run("typescript", func(t *testing.T) {
		dir := copyClient(t, t.TempDir(), typeScript)
		languages.LinkNodeLibraries(t, root, dir)
		run(t, "node", "--test-reporter=spec", filepath.Join(dir, "driver/pools.test.js"))
	})
	t.Run("java", func(t *testing.T) {
		home := filepath.Join(root, "clients", "java")
		build := buildJava(t, home)
		checks := languages.Javac(t, root, append(javaWebClient(t), build.starter),
			home+"/driver/checks", home+"/driver/webchecks")
		run(t, append(build.on(t, "boot3", checks), junit("PoolChecks")...)...)
	})
}

const insertEntry = "INSERT INTO ledger VALUES ($1)"

// ledgerWriter inserts an entry, with a pool of two connections.
type ledgerWriter func(ctx context.Context, entry string) error

func openSmallPgxPool(t *testing.T, bank string) ledgerWriter {
	pool, err := pgxpool.New(t.Context(), dsn(direct(), bank)+"?pool_max_conns=2")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	db := pgxtx.New(bank, pool)
	return func(ctx context.Context, entry string) error {
		_, err := db.Exec(ctx, insertEntry, entry)
		return err
	}
}

func openSmallSQLPool(t *testing.T, bank string) ledgerWriter {
	pool, err := stdsql.Open("pgx", dsn(direct(), bank))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { pool.Close() })
	pool.SetMaxOpenConns(2)
	db := sqltx.New(bank, pool, sqltx.PostgreSQL)
	return func(ctx context.Context, entry string) error {
		_, err := db.ExecContext(ctx, insertEntry, entry)
		return err
	}
}

func (w *world) checkGoPools(t *testing.T, open func(*testing.T, string) ledgerWriter) {
	conn, err := remote.Dial(w.grpcAddresses())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	c := client.New(conn, client.Timeout(testmain.Timeout))
	writers := []ledgerWriter{open(t, bankA), open(t, bankB)}
	// No transfer goes to its second database before this many have their first connection.
	burst := func(callers int, holders int32, opts ...client.Option) []error {
		var all sync.WaitGroup
		var holding atomic.Int32
		errs := make([]error, callers)
		for i := range errs {
			all.Go(func() {
				errs[i] = c.InTx(t.Context(), func(ctx context.Context) error {
					entry := newName()
					err := writers[i%2](ctx, entry)
					holding.Add(1)
					if !testmain.Poll(hang, func() bool { return holding.Load() >= holders }) {
						t.Error("a free connection was not lent")
					}
					return errors.Join(err, writers[1-i%2](ctx, entry))
				}, opts...)
			})
		}
		all.Wait()
		return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	}
	errs := burst(4, 4)
	victim, _ := errors.AsType[*client.AbortedError](errors.Join(errs...))
	if len(errs) != 1 || victim == nil || !victim.Retryable || victim.SQLState != "40P01" ||
		!strings.Contains(victim.Error(), "pools of bank_a, bank_b") {
		t.Fatalf("without names: %v, want one retryable victim", errs)
	}
	if errs := burst(12, 2, client.Uses(bankA, bankB)); len(errs) > 0 {
		t.Errorf("with names: %v", errs)
	}
	if errs := burst(12, 4, client.Retry(client.MaxRetries)); len(errs) > 0 {
		t.Errorf("with retries: %v", errs)
	}
}
