//go:build integration || soak

package sqltx_test

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/txn"
)

const takeOne = `UPDATE goods SET n = n - 1 WHERE id = 'apples'`

// nativeShop is a shop at a chosen server.
type nativeShop struct {
	*spiedShop
	server *mariahost.Server
	// rollsBackOnTimeout and needsTwoPhases describe the server.
	rollsBackOnTimeout, needsTwoPhases bool
}

func (s *nativeShop) open(t *testing.T) {
	s.spiedShop = newSpiedShop(t, s.server)
}

func refuseBegin(context.Context, txn.BeginRequest) (txn.Begun, error) {
	return txn.Begun{}, txn.Refusef(txn.ReasonShutdown, "", "the coordinator is stopping")
}

func TestNativeAtMariaDB(t *testing.T) { testNative(t, nativeShop{server: maria}) }

func TestNativeAtMariaDBWithBinaryLog(t *testing.T) {
	s := nativeShop{server: startStrictServer(t), rollsBackOnTimeout: true, needsTwoPhases: true}
	t.Run("phases", func(t *testing.T) { s.open(t); s.testPhases() })
	s.runWithAndWithoutXA(t, "timeout", s.testTimeout)
}

func TestNativeAtMySQL(t *testing.T) {
	t.Setenv(testdb.MySQLEnv, "mysql-8.4")
	testNative(t, nativeShop{server: startStrictServer(t), rollsBackOnTimeout: true})
}

func startStrictServer(t *testing.T) *mariahost.Server {
	server := testdb.StartMariaDB(t, mariahost.Config{
		Settings: []string{"innodb_rollback_on_timeout=ON", "log_bin=binlog", "sync_binlog=1"}})
	if err := server.Exec(t.Context(), stock()...); err != nil {
		t.Fatal(err)
	}
	return server
}

func testNative(t *testing.T, s nativeShop) {
	t.Run("reuse", func(t *testing.T) { s.open(t); s.testReuse() })
	t.Run("phases", func(t *testing.T) { s.open(t); s.testPhases() })
	t.Run("procedures", func(t *testing.T) { s.open(t); s.testProcedures() })
	s.runWithAndWithoutXA(t, "caught", s.testCaughtErrors)
	s.runWithAndWithoutXA(t, "import", s.testImport)
	if !s.server.MySQL() {
		s.runWithAndWithoutXA(t, "undone", s.testUndoneImport)
	}
	s.runWithAndWithoutXA(t, "deadlock", s.testDeadlock)
	s.runWithAndWithoutXA(t, "timeout", s.testTimeout)
	s.runWithAndWithoutXA(t, "lost", s.testLostConnection)
}

func (s *nativeShop) runWithAndWithoutXA(t *testing.T, name string, test func()) {
	t.Run(name, func(t *testing.T) { s.open(t); test() })
	t.Run("ordinary "+name, func(t *testing.T) {
		s.open(t)
		s.decider.begin = refuseBegin
		test()
		s.wantSent("XA START", 0)
		s.wantValue(`SELECT @@autocommit`, 1)
	})
}

// testReuse also finds a deadlock across databases on the reused connections.
func (s *nativeShop) testReuse() {
	// A busy machine can make a branch late, which costs its connection.
	const rounds = 10
	for range rounds {
		s.mustCommit(func(ctx context.Context) error {
			return errors.Join(s.run(takeOne)(ctx), s.call(ctx, s.run("DO 1")))
		})
		s.awaitIdlePool()
	}
	if n := s.dials.Load(); n >= rounds {
		s.t.Errorf("%d connections for %d transactions", n, rounds)
	}
	s.wantValue(`SELECT @@wait_timeout = @@global.wait_timeout AND RELEASE_ALL_LOCKS() = 0`, 1)
	s.meet([2]steps{{s.pay, s.deliver}, {s.deliver, s.pay}})
	s.want(70, 60)
}

func (s *nativeShop) testPhases() {
	s.mustCommit(s.buy)
	s.mustCommit(s.run(takeOne), client.IdempotencyKey("key", nil))
	s.mustCommit(func(ctx context.Context) error {
		err := s.run(takeOne)(ctx)
		_, idErr := client.IDFrom(ctx)
		return errors.Join(err, idErr)
	})
	s.wantSent("ONE PHASE", 0)
	r := s.mustCommit(s.run(takeOne))
	s.want(70, 67)
	if s.needsTwoPhases {
		s.wantSent("ONE PHASE", 0)
		return
	}
	s.wantSent("INSERT INTO gavel.branch", 3)
	s.onWrite = func(packet []byte) bool { return bytes.Contains(packet, []byte("ONE PHASE")) }
	err := s.client.InTx(s.t.Context(), s.run(takeOne))
	if r.Plan != txn.PlanOnePhase || !errors.Is(err, client.ErrInDoubt) {
		s.t.Errorf("plan %s; after a lost response: %v", r.Plan, err)
	}
	s.Restart() // The coordinator would keep the transaction until its deadline.
	s.want(70, 66)
}

func (s *nativeShop) testProcedures() {
	for name, first := range map[string]string{"plain": "DO 1", "hiding": "START TRANSACTION",
		"creating": "CREATE TABLE copy (n INT)"} {
		err := s.server.Exec(s.t.Context(), "CREATE PROCEDURE stock."+name+`() BEGIN
			DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN END; `+first+"; "+takeOne+"; END")
		if err != nil {
			s.t.Fatal(err)
		}
	}
	for _, do := range []steps{{s.pay, s.run("CALL hiding()")}, {s.deliver, s.run("CALL hiding()")},
		{s.pay, s.run("CALL creating()")}} {
		err := s.client.InTx(s.t.Context(), func(ctx context.Context) error {
			return errors.Join(do[0](ctx), do[1](ctx))
		})
		if err == nil || !strings.Contains(err.Error(), "a procedure has run") {
			s.t.Errorf("got %v, want a rollback because of the procedure", err)
		}
	}
	s.mustCommit(s.run("CALL plain()"))
	s.want(100, 99)
}

func (s *nativeShop) testCaughtErrors() {
	s.mustCommit(func(ctx context.Context) error {
		err := s.deliver(ctx)
		duplicate := s.run(`INSERT INTO goods VALUES ('pears', 1), ('apples', 1)`)(ctx)
		if xabranch.Number(duplicate) != 1062 {
			s.t.Errorf("duplicate key: %v", duplicate)
		}
		err = errors.Join(err, s.deliver(ctx))
		row := s.stock.QueryRowContext(ctx, `SELECT 1 UNION ALL SELECT fails(n) FROM goods`)
		if err := row.Scan(new(int)); xabranch.Number(err) != 1644 {
			s.t.Errorf("second row: %v", err)
		}
		return err
	})
	s.wantValue(`SELECT SUM(n) FROM goods`, 40)
	for _, text := range []string{`DO 1; COMMIT`, `CREATE TABLE t (i INT)`} {
		err := s.client.InTx(s.t.Context(), s.run(takeOne, text))
		if !errors.Is(err, xabranch.ErrCommits) && txn.ReasonOf(err) != txn.ReasonNotReady {
			s.t.Errorf("%s was not refused: %v", text, err)
		}
	}
	s.want(100, 40)
}

// testImport: without checks, MariaDB would undo all work at a duplicate key in an empty table.
func (s *nativeShop) testImport() {
	s.createEmptyTable()
	s.setOnIdleConnection("unique_checks = 0, foreign_key_checks = 0")
	if err := s.ignoreErrorOf(s.run(`INSERT INTO imported VALUES (1), (1)`)); err != nil {
		s.t.Error(err)
	}
	s.wantValue(`SELECT @@unique_checks`, 0)
	var apples int
	err := s.goods.QueryRow(`SELECT n FROM goods WHERE id = 'apples'`).Scan(&apples)
	if err != nil || apples != 98 {
		s.t.Errorf("the import has committed without its first statement: %d, %v", apples, err)
	}
}

// testUndoneImport: the branch cannot override SET STATEMENT, so it must detect the loss.
func (s *nativeShop) testUndoneImport() {
	s.createEmptyTable()
	if s.ignoreErrorOf(s.run(`SET STATEMENT unique_checks = 0, foreign_key_checks = 0 FOR
		INSERT INTO imported VALUES (1), (1)`)) == nil {
		s.t.Error("the transaction has committed, although its work was undone")
	}
	s.want(100, 100)
}

func (s *nativeShop) createEmptyTable() {
	if err := s.server.Exec(s.t.Context(),
		"CREATE TABLE IF NOT EXISTS stock.imported (id INT PRIMARY KEY)",
		"TRUNCATE stock.imported"); err != nil {
		s.t.Fatal(err)
	}
}

// ignoreErrorOf takes an apple before and after fail, and ignores all errors.
func (s *nativeShop) ignoreErrorOf(fail func(context.Context) error) error {
	return s.client.InTx(s.t.Context(), func(ctx context.Context) error {
		if err := s.run(takeOne)(ctx); err != nil || fail(ctx) == nil {
			s.t.Errorf("the wrong statement has failed: %v", err)
		}
		_ = s.run(takeOne)(ctx)
		return nil
	})
}

func (s *nativeShop) wantConflict(err error) {
	s.t.Helper()
	a, ok := errors.AsType[*client.AbortedError](err)
	if !ok || a.SQLState != "40001" || !a.Retryable {
		s.t.Errorf("want a conflict: %v", err)
	}
}

// beginRival locks the pears. It writes more rows than the shop, so it survives a deadlock.
func (s *nativeShop) beginRival() (finish func()) {
	tx, err := s.goods.Begin()
	if err == nil {
		_, err = tx.Exec(`INSERT INTO goods VALUES ('pears', 1), ('q', 1), ('r', 1), ('s', 1)`)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return func() {
		_, err := tx.Exec(takeOne)
		if err := errors.Join(err, tx.Rollback()); err != nil {
			s.t.Error(err)
		}
	}
}

func (s *nativeShop) testDeadlock() {
	finishRival := s.beginRival()
	s.wantConflict(s.ignoreErrorOf(func(ctx context.Context) error {
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(finishRival)
		return s.run(`DELETE FROM goods WHERE id = 'pears'`)(ctx)
	}))
	s.want(100, 100)
}

func (s *nativeShop) setOnIdleConnection(setting string) {
	if _, err := s.goods.Exec("SET " + setting); err != nil {
		s.t.Fatal(err)
	}
}

func (s *nativeShop) testTimeout() {
	finishRival := s.beginRival()
	s.setOnIdleConnection(`innodb_lock_wait_timeout = 0`)
	err := s.ignoreErrorOf(s.run(`DELETE FROM goods WHERE id = 'pears'`))
	finishRival()
	if s.rollsBackOnTimeout {
		s.wantConflict(err)
		s.want(100, 100)
	} else if s.want(100, 98); err != nil {
		s.t.Error(err)
	}
}

func (s *nativeShop) testLostConnection() {
	s.onWrite = func(packet []byte) bool { return bytes.Contains(packet, []byte("DO 'lost'")) }
	_ = wantAborted(s.t, s.ignoreErrorOf(s.run("DO 'lost'")))
	s.want(100, 100)
}

func TestOrdinaryTransactionNoticesHiddenRollback(t *testing.T) {
	s := nativeShop{server: maria}
	s.open(t)
	s.decider.begin = refuseBegin
	if a := wantAborted(t, s.client.InTx(t.Context(), s.run(takeOne, `CALL p()`))); !a.Retryable {
		t.Errorf("not retryable: %v", a)
	}
	s.setOnIdleConnection(`sql_mode = 'NO_BACKSLASH_ESCAPES'`)
	if s.client.InTx(t.Context(), s.run(takeOne, `DO '\'; ROLLBACK`, takeOne)) == nil {
		t.Error("half of the work has committed")
	}
	s.want(100, 100)
}

func TestLoneBranchIsRefusedAtADrainingResource(t *testing.T) {
	s := nativeShop{server: maria}
	s.open(t)
	refusal := txn.Refusef(txn.ReasonNotReady, "resources", "draining").At("stock")
	s.decider.begin = func(context.Context, txn.BeginRequest) (txn.Begun, error) {
		return txn.Begun{}, refusal
	}
	if err := s.client.InTx(t.Context(), s.run(takeOne)); !errors.Is(err, refusal) {
		t.Errorf("error: %v", err)
	}
	s.want(100, 100)
}

func TestOneDatabaseWorksWithSilentCoordinator(t *testing.T) {
	s := nativeShop{server: maria}
	s.open(t)
	var isUp, wasProbed atomic.Bool
	var waits atomic.Int32
	s.decider.begin = func(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
		if isUp.Load() {
			wasProbed.Store(true)
			return s.Begin(ctx, r)
		}
		if r.Timeout != 0 { // A probe has no timeout.
			waits.Add(1)
			<-ctx.Done()
		}
		return txn.Begun{}, txn.ErrUnknown
	}
	for range 5 {
		s.mustCommit(s.run(takeOne), client.Timeout(time.Minute))
	}
	if n := waits.Load(); n != 1 {
		t.Errorf("%d transactions have waited for the coordinator", n)
	}
	both := func(ctx context.Context) error {
		if s.deliver(ctx) != nil || s.pay(ctx) != nil {
			return errPoor
		}
		return nil
	}
	if a := wantAborted(t, s.client.InTx(t.Context(), both)); !a.Retryable {
		t.Errorf("not retryable: %v", a)
	}
	isUp.Store(true)
	testmain.Await(t, "a probe without a transaction", wasProbed.Load)
	testmain.Await(t, "a probe finds the coordinator", func() bool {
		return s.client.InTx(t.Context(), both) == nil
	})
	s.want(70, 65)
}
