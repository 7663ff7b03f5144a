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
	t.Parallel()
	w := newWorld(t)
	t.Run("pgxtx", func(t *testing.T) { w.checkGoPools(t, openSmallPgxPool) })
	t.Run("sqltx", func(t *testing.T) { w.checkGoPools(t, openSmallSQLPool) })
	t.Run("python", func(t *testing.T) {
		dir := copyClient(t, t.TempDir(), pythonClient)
		w.runProgram(t, pythonPath(dir), languages.PythonEnvironment(t, root),
			"-m", "unittest", "--verbose", "pool_cycles")
	})
	t.Run("typescript", func(t *testing.T) {
		dir := copyClient(t, t.TempDir(), typeScript)
		languages.LinkNodeLibraries(t, root, dir)
		w.runProgram(t, "node", "--test-reporter=spec", dir+"/driver/pools.test.js")
	})
	t.Run("java", func(t *testing.T) {
		home := filepath.Join(root, "clients", "java")
		build := buildJava(t, home)
		checks := languages.Javac(t, root, append(javaWebClient(t), build.starter),
			home+"/driver/checks", home+"/driver/webchecks")
		w.runProgram(t, append(build.on(t, "boot3", checks), junit("PoolChecks")...)...)
	})
}

const insertEntry = "INSERT INTO ledger VALUES ($1)"

// ledgerWriter inserts an entry, with a pool of two connections.
type ledgerWriter func(ctx context.Context, entry string) error

func openSmallPgxPool(t *testing.T, bank, url string) ledgerWriter {
	pool, err := pgxpool.New(t.Context(), url+"?pool_max_conns=2")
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

func openSmallSQLPool(t *testing.T, bank, url string) ledgerWriter {
	pool, err := stdsql.Open("pgx", url)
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

func (w *world) checkGoPools(t *testing.T, open func(*testing.T, string, string) ledgerWriter) {
	conn, err := remote.Dial(w.GRPC())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	c := client.New(conn, client.Timeout(testmain.Timeout))
	writers := []ledgerWriter{
		open(t, bankA, dsn(w.direct, bankA)), open(t, bankB, dsn(w.direct, bankB))}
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
