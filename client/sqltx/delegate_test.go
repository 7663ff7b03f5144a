//go:build integration || soak

package sqltx_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

const (
	sentMarker = "INSERT INTO gavel.marker"
	sentCommit = "COMMIT AND NO CHAIN"
	sentUnlock = "RELEASE_LOCK"
)

// delegateShop is a nativeShop whose stock has markers.
type delegateShop struct{ nativeShop }

func TestDelegateAtMariaDB(t *testing.T) { testDelegate(t) }

func startDelegateShop(t *testing.T) *delegateShop {
	s := &delegateShop{nativeShop{server: startStrictServer(t), rollsBackOnTimeout: true}}
	setup := xabranch.MarkerSchema("stock", "app@localhost")
	for name, body := range map[string]string{"plain": takeOne, "commits": "COMMIT",
		"autocommits": "SET autocommit = 1", "resets": "ROLLBACK; DO RELEASE_ALL_LOCKS()",
		"switches": "SET autocommit = 1; SET autocommit = 0", "assigns": "SET @n = 1, @m = 2",
		"refuses": "COMMIT; DO RELEASE_ALL_LOCKS(); SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1290",
		"hides_deadlock": "DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END; " +
			"DELETE FROM goods WHERE id = 'pears'"} {
		setup = append(setup, "CREATE PROCEDURE stock."+name+"() BEGIN "+body+"; END")
	}
	if err := s.server.Exec(t.Context(), setup...); err != nil {
		t.Fatal(err)
	}
	return s
}

func testDelegate(t *testing.T) {
	s := startDelegateShop(t)
	for name, test := range map[string]func(){
		"transfers": s.testTransfers, "alone": s.testAlone, "XA": s.testCasesWithXA,
		"statements": s.testStatements, "caught": s.testCaughtErrors, "deadlock": s.testDeadlock,
		"timeout": s.testTimeout, "lost": s.testLostConnection, "kill": s.testKill,
		"hidden commit": s.testHiddenCommit, "hidden deadlock": s.testHiddenDeadlock,
		"across databases": s.testDeadlockAcrossDatabases, "settings": s.testChangedSettings,
		"cannot grant": s.testCoordinatorCannotGrant, "no grant": s.testRollbackWithoutGrant,
		"no marker": s.testRollbackWithoutMarker, "unproven": s.testUnprovenCommit,
		"late": s.testLateCommit, "other No": s.testNoOfOtherBranch,
		"pending backup": s.testPendingBackup, "disguised commit": s.testDisguisedCommit,
		"switchover": s.testSwitchover, "refusal": s.testUnprovenRefusal, "Aria": s.testAria,
	} {
		t.Run(name, func(t *testing.T) { s.open(t); test() })
	}
}

func (s *delegateShop) inTx(fn func(context.Context) error, opts ...client.Option) error {
	return s.client.InTx(s.t.Context(), fn, opts...)
}

// inOrder returns a function that runs the steps up to the first error.
func inOrder(steps ...func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		for _, step := range steps {
			if err := step(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

func fail(context.Context) error { return errPoor }

func (s *delegateShop) execAsRoot(statements ...string) {
	if err := s.server.Exec(context.Background(), statements...); err != nil {
		s.t.Error(err)
	}
}

// refill restores the books.
func (s *delegateShop) refill() {
	s.t.Helper()
	_, err := s.payments.Exec(`UPDATE acct SET bal = 100`)
	if s.execAsRoot(`UPDATE stock.goods SET n = 100`); err != nil {
		s.t.Fatal(err)
	}
}

func (s *delegateShop) wantCleanSession() {
	s.t.Helper()
	s.wantValue(`SELECT @@autocommit AND @@wait_timeout = @@global.wait_timeout AND
		RELEASE_ALL_LOCKS() = 0`, 1)
}

// onGrant calls f with each grant before the client receives it.
func (s *delegateShop) onGrant(f func(txn.Result)) {
	s.decider.commit = func(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
		result, err := s.Commit(ctx, r)
		if result.Grant != nil {
			f(result)
		}
		return result, err
	}
}

func (s *delegateShop) testTransfers() {
	service := func(ctx context.Context) error { return s.call(ctx, s.pay) }
	whileReading := func(ctx context.Context) error {
		rows, err := s.stock.QueryContext(ctx, `SELECT 1 UNION ALL SELECT 2`)
		if err != nil {
			return err
		}
		return errors.Join(s.pay(ctx), rows.Close())
	}
	for i, c := range []struct {
		work   func(context.Context) error
		option client.Option
	}{
		{s.buy, client.Ack(txn.AckApplied)},
		{inOrder(s.deliver, s.pay), client.Ack(txn.AckDecided)},
		{inOrder(s.deliver, whileReading), client.Ack(txn.AckApplied)},
		{inOrder(s.deliver, service), client.Ack(txn.AckApplied)},
		{s.buy, client.IdempotencyKey("key", nil)},
		{s.buy, client.Delegate("stock")},
		{inOrder(s.deliver, s.pay), client.Delegate("stock")},
		{s.buy, client.GlobalIsolation(client.ReadCommitted)},
	} {
		_ = wantAborted(s.t, s.inTx(inOrder(c.work, fail), c.option))
		s.want(100, 100)
		if r := s.mustCommit(c.work, c.option); r.Plan != txn.PlanDelegate {
			s.t.Errorf("transfer %d has the plan %s", i, r.Plan)
		}
		s.want(70, 70)
		s.wantCleanSession()
		s.wantSent(sentMarker, i+1)
		s.wantSent("INSERT INTO gavel.branch", i+1)
		s.refill()
	}
	for range 2 {
		s.mustCommit(s.run(takeOne), client.IdempotencyKey("alone", nil))
	}
	s.want(100, 99)
	s.wantSent("XA ", 0)
}

func (s *delegateShop) testAlone() {
	s.decider.begin = func(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
		s.t.Error("a lone transaction has called the coordinator")
		return refuseBegin(ctx, r)
	}
	s.mustCommit(s.run(takeOne))
	s.mustCommit(s.run("SELECT n FROM goods"), client.ReadOnly())
	_ = wantAborted(s.t, s.inTx(s.run(takeOne), client.ReadOnly()))
	_ = wantAborted(s.t, s.inTx(inOrder(s.run(takeOne), fail)))
	s.want(100, 99)
	s.wantCleanSession()
	for _, text := range []string{"XA ", "GET_LOCK", "INSERT INTO gavel."} {
		s.wantSent(text, 0)
	}
	s.loseResponseTo("RELEASE SAVEPOINT", sentCommit)
	if err := s.inTx(s.run(takeOne)); !errors.Is(err, client.ErrInDoubt) {
		s.t.Errorf("after a lost response: %v", err)
	}
	s.want(100, 98)
}

// onPacket calls f once, for the packet with the last text, after packets with the earlier texts.
func (s *delegateShop) onPacket(f func(packet []byte) (isLost bool), texts ...string) {
	s.onWrite = func(packet []byte) bool {
		if len(texts) == 0 || !bytes.Contains(packet, []byte(texts[0])) {
			return false
		}
		texts = texts[1:]
		return len(texts) == 0 && f(packet)
	}
}

func (s *delegateShop) loseResponseTo(texts ...string) {
	s.onPacket(func([]byte) bool { return true }, texts...)
}

// replaceStatement replaces the statement that starts with the last text by a shorter one.
func (s *delegateShop) replaceStatement(with string, texts ...string) {
	s.onPacket(func(packet []byte) bool {
		start := bytes.Index(packet, []byte(texts[len(texts)-1]))
		copy(packet[start:], fmt.Sprintf("%-*s", len(packet)-start, with))
		return false
	}, texts...)
}

func (s *delegateShop) testCasesWithXA() {
	s.mustCommit(s.buy, client.Plan(txn.PlanClassic))
	s.mustCommit(s.buy, client.Delegate("bank_a"))
	s.mustCommit(func(ctx context.Context) error { return s.call(ctx, s.run(takeOne)) })
	s.awaitIdlePool()
	s.want(40, 39)
	s.wantSent("XA PREPARE", 3)
	s.wantSent(sentMarker, 0)
}

func (s *delegateShop) testStatements() {
	s.mustCommit(func(ctx context.Context) error {
		if s.run("SELECT FROM")(ctx) == nil {
			s.t.Error("no syntax error")
		}
		return inOrder(s.run("SET @n = 1", "CALL plain()", "CREATE TEMPORARY TABLE t (n INT)",
			"DROP TEMPORARY TABLE t"), s.pay)(ctx)
	})
	for _, text := range []string{"SET autocommit = 1", "LOCK TABLES goods WRITE", "DO 1; BEGIN"} {
		err := s.inTx(s.run(takeOne, text))
		if _, ok := errors.AsType[*client.AbortedError](err); !ok ||
			!errors.Is(err, xabranch.ErrCommits) {
			s.t.Errorf("%s was not refused: %v", text, err)
		}
	}
	s.want(70, 99)
	if err := s.inTx(inOrder(s.run(takeOne, "USE other"), s.pay)); !errors.Is(err,
		xabranch.ErrMoved) {
		s.t.Errorf("after USE: %v", err)
	}
	s.goods.SetMaxIdleConns(0)
	s.want(70, 99)
}

// testKill needs no user lock to free the rows of a statement whose context has ended.
func (s *delegateShop) testKill() {
	finishRival := s.beginRival()
	s.setOnIdleConnection(`innodb_lock_wait_timeout = 3600`)
	_ = wantAborted(s.t, s.inTx(inOrder(s.run(takeOne), func(ctx context.Context) error {
		short, cancel := context.WithTimeout(ctx, time.Second/10)
		defer cancel()
		return s.run(`DELETE FROM goods WHERE id = 'pears'`)(short)
	})))
	testmain.Await(s.t, "the row is free", func() bool {
		return s.goods.QueryRow(`SELECT n FROM goods WHERE id = 'apples' FOR UPDATE NOWAIT`).
			Scan(new(int)) == nil
	})
	finishRival()
	s.want(100, 100)
}

// isHazard reports whether err is a heuristic outcome that no caller would take for a reason to
// repeat the transaction.
func isHazard(err error) bool {
	_, isHeuristic := errors.AsType[*client.HeuristicError](err)
	_, isAborted := errors.AsType[*client.AbortedError](err)
	return isHeuristic && !isAborted && !errors.Is(err, client.ErrInDoubt) &&
		!errors.Is(err, txn.ErrUnknown) && client.IDOf(err).IsZero()
}

// testDisguisedCommit sends a statement that commits, although its text is harmless.
func (s *delegateShop) testDisguisedCommit() {
	const disguise = "DO 'disguised'"
	failInDoubt := func(context.Context) error { return client.ErrInDoubt }
	for _, before := range []string{"DO 1", "CALL assigns()"} {
		for i, next := range []func(context.Context) error{fail, failInDoubt, s.pay} {
			s.replaceStatement("COMMIT", disguise)
			if err := s.inTx(inOrder(s.run(takeOne, before, disguise), next)); !isHazard(err) {
				s.t.Errorf("after %s, ending %d: the commit was not reported: %v", before, i, err)
			}
			s.want(100, 99)
			s.refill()
		}
	}
}

// testSwitchover makes the server read-only around the COMMIT with the marker. Only a known vote
// lets the coordinator finish the other branch then.
func (s *delegateShop) testSwitchover() {
	var vote txn.Vote
	s.decider.commit = func(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
		if r.Delegate == 0 { // The request has the vote of the delegate, which has joined first.
			vote = r.Votes[0].Vote
			s.execAsRoot("SET GLOBAL read_only = 0")
		}
		return s.Commit(ctx, r)
	}
	switchBefore := func(text string, want txn.Vote) error {
		s.onPacket(func([]byte) bool { s.execAsRoot("SET GLOBAL read_only = 1"); return false },
			sentMarker, text)
		err := s.inTx(inOrder(s.deliver, s.pay))
		if vote != want {
			s.t.Errorf("after a switchover before %s, the vote is %s, want %s", text, vote, want)
		}
		return err
	}
	s.check(switchBefore(sentUnlock, txn.VoteCommitted))
	s.wantConflict(switchBefore(sentCommit, txn.VoteNo))
	s.want(70, 70)
}

// testUnprovenRefusal imitates a proxy that repeats a successful COMMIT at a read-only server.
func (s *delegateShop) testUnprovenRefusal() {
	s.replaceStatement("CALL refuses()", sentMarker, sentCommit)
	s.mustCommit(s.buy)
	s.want(70, 70)
}

// testAria calls procedures after MariaDB has begun to refuse savepoints.
func (s *delegateShop) testAria() {
	s.execAsRoot("CREATE TABLE stock.units /*M! ENGINE=Aria */ AS SELECT 1 AS n")
	const read = "SELECT n FROM units"
	s.mustCommit(inOrder(s.run(read, "CALL plain()", "CALL assigns()"), s.pay))
	if err := s.inTx(inOrder(s.run(takeOne, read, "CALL commits()"), s.pay)); !isHazard(err) {
		s.t.Errorf("the hidden commit was not reported: %v", err)
	}
	s.want(70, 98)
}

func (s *delegateShop) testHiddenCommit() {
	s.decider.commit = func(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
		s.t.Error("the other branch has voted after a hidden commit")
		return s.Commit(ctx, r)
	}
	lose := func(ctx context.Context) error {
		s.loseResponseTo("DO 'lost'")
		return s.run("DO 'lost'")(ctx)
	}
	for _, call := range []string{"CALL commits()", "CALL autocommits()", "CALL switches()"} {
		for i, next := range []func(context.Context) error{s.run("DO 1"), s.pay, fail, lose} {
			var r txn.Result
			err := s.inTx(inOrder(s.run(takeOne, call), next), client.Retry(1), client.Report(&r))
			if !isHazard(err) || r.Outcome != txn.OutcomeHeuristicHazard {
				s.t.Errorf("%s, ending %d: the hidden commit was not reported: %v", call, i, err)
			}
			s.want(100, 99)
			s.wantCleanSession()
			s.refill()
		}
	}
	switchThenWrite := s.run(takeOne, "CALL autocommits()", takeOne)
	err := s.inTx(inOrder(switchThenWrite, func(context.Context) error {
		s.t.Error("a statement has run with autocommit on")
		return nil
	}))
	if !isHazard(err) {
		s.t.Errorf("a statement after SET autocommit = 1: %v", err)
	}
	s.want(100, 99)
	s.refill()
	for _, next := range []func(context.Context) error{fail, lose} {
		_ = wantAborted(s.t, s.inTx(inOrder(s.run("CALL plain()", "CALL assigns()"), next)))
	}
	s.want(100, 100)
}

func (s *delegateShop) testHiddenDeadlock() {
	finishRival := s.beginRival()
	first := s.run("CALL assigns()", takeOne)
	s.wantConflict(s.inTx(inOrder(first, func(ctx context.Context) error {
		done := make(chan struct{})
		go func() { defer close(done); finishRival() }()
		defer func() { <-done }()
		return s.run("CALL hides_deadlock()")(ctx)
	}, s.run(takeOne), s.pay)))
	s.want(100, 100)
}

func (s *delegateShop) testDeadlockAcrossDatabases() {
	s.decider.begin = func(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
		r.Timeout = 20 * time.Second
		return s.Begin(ctx, r)
	}
	s.meet([2]steps{{s.pay, s.deliver}, {s.deliver, s.pay}})
	s.want(70, 70)
	s.wantSent("XA ", 0)
}

func (s *delegateShop) testChangedSettings() {
	s.mustCommit(inOrder(s.deliver, s.run("SET wait_timeout = 1234"), s.pay))
	s.wantValue(`SELECT @@wait_timeout`, 1234)
	defer s.execAsRoot("SET GLOBAL sync_binlog = 1")
	s.onGrant(func(txn.Result) { s.execAsRoot("SET GLOBAL sync_binlog = 0") })
	s.wantConflict(s.inTx(s.buy))
	s.want(70, 70)
	s.wantSent("XA START", 0)
	s.mustCommit(s.buy)
	s.want(40, 40)
	s.wantSent("XA START", 1)
}

func (s *delegateShop) testCoordinatorCannotGrant() {
	s.decider.begin = func(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
		begun, err := s.Begin(ctx, r)
		begun.Branches = slices.Clone(begun.Branches)
		for i := range begun.Branches {
			begun.Branches[i].MayDelegate = false
		}
		return begun, err
	}
	transfer := inOrder(s.run(takeOne), s.pay)
	s.wantConflict(s.inTx(transfer))
	s.mustCommit(s.run("DO 1"), client.ReadOnly())
	s.mustCommit(transfer)
	s.wantSent(sentMarker, 0)
	s.decider.begin = s.Begin
	s.mustCommit(transfer)
	s.want(40, 98)
	s.wantSent("XA START", 1)
}

func (s *delegateShop) testRollbackWithoutGrant() {
	s.FailNext(gaveltest.Prepare, "stock")
	s.wantConflict(s.inTx(s.buy))
	s.want(100, 100)
	losses := 1
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	s.decider.commit = func(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
		result, err := s.Commit(ctx, r)
		if result.Grant == nil || losses == 0 {
			return result, err
		}
		if losses--; losses < 0 {
			cancel()
		}
		return txn.Result{}, txn.ErrUnknown
	}
	s.mustCommit(s.buy)
	losses = -1
	if a := wantAborted(s.t, s.client.InTx(ctx, s.buy)); errors.Is(a, txn.ErrUnknown) {
		s.t.Errorf("a certain rollback is reported as unknown: %v", a)
	}
	s.want(70, 70)
	s.wantSent(sentMarker, 1)
}

func (s *delegateShop) testRollbackWithoutMarker() {
	s.onGrant(func(r txn.Result) { r.Grant.At.Identity.System++ })
	err := s.inTx(s.buy)
	if !errors.Is(err, xabranch.ErrIdentity) {
		s.t.Errorf("the grant is for another database: %v", err)
	}
	s.wantConflict(err)
	s.want(100, 100)
	s.onGrant(func(r txn.Result) { // The new coordinator writes the marker first.
		s.Restart()
		testmain.Await(s.t, "the rollback", func() bool {
			result, err := s.Outcome(s.t.Context(), r.ID)
			return err == nil && result.Outcome == txn.OutcomeRolledBack
		})
	})
	s.wantConflict(s.inTx(s.buy))
	s.want(100, 100)
	s.decider.commit = s.Commit
	s.replaceStatement("DO 1", sentMarker)
	if err := s.inTx(s.buy); !errors.Is(err, xabranch.ErrProtocol) {
		s.t.Errorf("the marker has no row: %v", err)
	}
	s.loseResponseTo(sentMarker)
	_ = wantAborted(s.t, s.inTx(s.buy))
	s.want(100, 100)
}

// testUnprovenCommit lets the marker decide if the client has no proof of its COMMIT.
func (s *delegateShop) testUnprovenCommit() {
	// After a proxy's reconnect, COMMIT succeeds in a session without the work and the user lock.
	s.replaceStatement("CALL resets()", sentMarker, sentCommit)
	_ = wantAborted(s.t, s.inTx(s.buy))
	s.want(100, 100)
	for i, text := range []string{sentCommit, sentUnlock} {
		s.loseResponseTo(sentMarker, text)
		s.mustCommit(s.buy)
		s.want(70-30*i, 70-30*i)
	}
}

// testLateCommit closes a connection that the adapter may be about to kill.
func (s *delegateShop) testLateCommit() {
	s.replaceStatement("COMMIT; DO SLEEP(1.1)", sentMarker, sentCommit)
	s.mustCommit(s.buy)
	if n := s.goods.Stats().OpenConnections; n != 0 {
		s.t.Errorf("the pool has kept %d connections", n)
	}
	s.want(70, 70)
}

// testPendingBackup lets the marker wait for a dump, which waits for the delegate's row.
func (s *delegateShop) testPendingBackup() {
	var others sync.WaitGroup
	s.onGrant(func(txn.Result) { s.startPendingBackup(&others) })
	err := s.inTx(s.buy, client.Timeout(20*time.Second))
	others.Wait()
	if a := wantAborted(s.t, err); !a.Retryable || a.SQLState != "40P01" {
		s.t.Errorf("want a deadlock: %v", err)
	}
	s.want(100, 99)
}

func (s *delegateShop) testNoOfOtherBranch() {
	a := wantAborted(s.t, s.inTx(inOrder(s.buy, func(ctx context.Context) error {
		_, err := s.bank.ExecContext(ctx, `NOTIFY unpreparable`)
		return err
	})))
	if a.Resource != "bank_a" {
		s.t.Errorf("the wrong resource is blamed: %v", a)
	}
	s.want(100, 100)
	s.wantSent(sentMarker, 0)
	s.wantCleanSession()
}
