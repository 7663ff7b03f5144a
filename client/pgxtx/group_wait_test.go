package pgxtx_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

const touchAlice = `UPDATE acct SET bal = bal WHERE id = 'alice'`

// lockAliceAtB keeps a row locked that no transfer needs.
func lockAliceAtB(t *testing.T) (unlock func()) {
	conn := naiveBegin(t, srvB)
	if _, err := conn.Exec(t.Context(), touchAlice); err != nil {
		t.Fatal(err)
	}
	return func() { wantNoErrors(t, conn.Close(t.Context())) }
}

func TestBlockedMemberHoldsUpNoOther(t *testing.T) {
	g := newGroupBank(t)
	unlock := lockAliceAtB(t)
	waits := g.startTogether(g.transfer(1), g.transferAnd(10, g.B, touchAlice), g.transfer(2),
		g.transferAnd(20, g.B, `SELECT FROM acct FOR UPDATE NOWAIT`))
	wantNoErrors(t, waits[0](), waits[2]())
	if a := wantAborted(t, waits[3]()); a.SQLState != "55P03" {
		t.Error("NOWAIT:", a)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancelled := g.start(ctx, g.transferAnd(40, g.B, touchAlice))
	g.awaitWaiting(0, 2)
	cancel()
	if err := cancelled(); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	g.WantNow(97, 103)
	unlock()
	wantNoErrors(t, waits[1]())
	g.WantNow(87, 113)
}

func TestBlockedMemberTimesOut(t *testing.T) {
	g := newGroupBank(t)
	defer lockAliceAtB(t)()
	testmain.StageExpiry(t, 600*time.Millisecond, func(limit time.Duration) bool {
		err := g.with(pgxtx.GroupConfig{Timeout: limit}).
			Do(t.Context(), g.transferAnd(10, g.B, touchAlice))
		a := wantAborted(t, err)
		return a.Cause == txn.CauseExpired && a.SQLState == "55P03" && a.Retryable
	})
	g.WantNow(100, 100)
}

// After the first lock, passes are shorter than the list of members.
func TestManyMembersCommitAroundBlockedOnes(t *testing.T) {
	g := newGroupBank(t)
	unlock := lockAliceAtB(t)
	isBlocked := func(i int) bool { return i%40 == 3 }
	var members []*pgxtx.Member
	for i := range 100 {
		members = append(members, g.transfer(1))
		if isBlocked(i) {
			members[i].Queue(g.B, touchAlice)
		}
	}
	waits := g.startTogether(members...)
	for i, wait := range waits {
		if !isBlocked(i) {
			wantNoErrors(t, wait())
		}
	}
	g.WantNow(3, 197)
	unlock()
	for _, wait := range waits {
		wantNoErrors(t, wait())
	}
	g.WantNow(0, 200)
}

func TestMemberTimesOutBehindAHangingTransaction(t *testing.T) {
	g := newGroupBank(t)
	testmain.StageExpiry(t, 600*time.Millisecond, func(limit time.Duration) bool {
		g := g.with(pgxtx.GroupConfig{Timeout: limit})
		release := g.hold(t.Context())
		late := g.Do(t.Context(), g.transfer(0))
		wantAborted(t, release())
		return late != nil && wantAborted(t, late).Cause == txn.CauseExpired
	})
	g.WantNow(100, 100)
}

func TestSlowStatementFailsOnlyItsMember(t *testing.T) {
	g := newGroupBank(t)
	testmain.StageExpiry(t, 2*time.Second, func(limit time.Duration) bool {
		g := g.with(pgxtx.GroupConfig{Timeout: limit})
		slow := g.start(t.Context(), g.transferAnd(1, g.B, `SELECT pg_sleep(999)`))
		quick := g.start(t.Context(), g.transfer(0))
		errs := []error{slow(), quick()}
		_, isOwn := errors.AsType[*pgxtx.MemberError](errs[0])
		return wantAborted(t, errs[0]).SQLState == "57014" && isOwn && errs[1] == nil
	})
	g.WantNow(100, 100)
}

func TestQueueIsBoundedAndCanBeLeft(t *testing.T) {
	g := newGroupBank(t).with(pgxtx.GroupConfig{MaxWaiting: 3, MaxMembers: 1})
	ctx, cancel := context.WithCancel(t.Context())
	release := g.hold(ctx)
	first, second := g.transfer(1), g.transfer(2)
	var waits []func() error
	for i, m := range []*pgxtx.Member{first, second} {
		waits = append(waits, g.start(t.Context(), m))
		g.awaitWaiting(i+1, 0)
	}
	leaving := g.start(ctx, g.transfer(4))
	g.awaitWaiting(3, 0)
	if err := g.Do(t.Context(), g.transfer(8)); !errors.Is(err, pgxtx.ErrGroupFull) {
		t.Error(err)
	}
	cancel()
	wantAborted(t, leaving())
	// The member that holds the transaction has the same context, and gets its outcome.
	wantNoErrors(t, release(), waits[0](), waits[1]())
	if first.Result().ID == second.Result().ID {
		t.Error("two members share a transaction")
	}
	g.WantNow(97, 103)
}

func TestLargeMembersAreSplit(t *testing.T) {
	g := newGroupBank(t)
	var members []*pgxtx.Member
	for range 10 {
		members = append(members, g.transferAnd(1, g.A, `SELECT $1::bytea`, make([]byte, 1<<20)))
	}
	wantNoErrors(t, g.doTogether(members...)...)
	if members[0].Result().ID == members[9].Result().ID {
		t.Error("10 MiB share a transaction")
	}
	g.WantNow(90, 110)
}

func TestStoppedHolderOfTheTurnHoldsUpNoGroup(t *testing.T) {
	g := newGroupBank(t)
	release := g.hold(t.Context())
	testmain.StageExpiry(t, 2*time.Second, func(limit time.Duration) bool {
		m := g.transferAnd(0, g.A, `SELECT 1`)
		return g.with(pgxtx.GroupConfig{Timeout: limit}).Do(t.Context(), m) == nil
	})
	waiter := g.with(pgxtx.GroupConfig{}).start(t.Context(), g.transferAnd(1, g.A, `SELECT 1`))
	awaitLockWait(t, srvA)
	wantNoErrors(t, release(), waiter())
	g.WantNow(99, 101)
}

// deafCoordinator commits, and its answers do not arrive.
type deafCoordinator struct{ *coordinator.Coordinator }

func (d deafCoordinator) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	_, err := d.Coordinator.Commit(ctx, r)
	return txn.Result{}, errors.Join(err, txn.Refusef(txn.ReasonDenied, "", "no answer"))
}

func (deafCoordinator) Outcome(context.Context, txn.ID) (txn.Result, error) {
	return txn.Result{}, txn.Refusef(txn.ReasonDenied, "", "no answer")
}

func TestUnknownOutcomeIsThatOfAllAcceptedMembers(t *testing.T) {
	g := newGroupBank(t)
	direct := g.Client
	g.Client = client.New(deafCoordinator{g.Coord})
	errs := g.with(pgxtx.GroupConfig{}).doTogether(g.transfer(60), g.transfer(60), g.transfer(1))
	if !errors.Is(errs[0], client.ErrInDoubt) || !errors.Is(errs[1], pgxtx.ErrRows) ||
		client.IDOf(errs[2]) != client.IDOf(errs[0]) || !client.IDOf(errs[1]).IsZero() {
		t.Fatal(errs)
	}
	wantNoErrors(t, direct.Await(t.Context(), client.IDOf(errs[0])))
	g.WantNow(39, 161)
}

// refusingCoordinator rolls back in place of a commit, after it has called before.
type refusingCoordinator struct {
	*coordinator.Coordinator
	before func()
}

func (c refusingCoordinator) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	c.before()
	return c.Rollback(ctx, r.ID, "too late")
}

func TestTwinOfARolledBackMemberIsNoDuplicate(t *testing.T) {
	g := newGroupBank(t)
	const limit = time.Second
	g.Client = client.New(refusingCoordinator{g.Coord, func() { <-time.After(limit) }})
	g = g.with(pgxtx.GroupConfig{Timeout: limit, Setup: map[string]string{"bank_a": ""}})
	var waits []func() error
	for range 2 {
		m := g.transfer(1)
		m.Once(g.A, "twins", "k")
		waits = append(waits, g.start(t.Context(), m))
	}
	for _, wait := range waits {
		if err := wantAborted(t, wait()); errors.Is(err, pgxtx.ErrDuplicate) {
			t.Error(err)
		}
	}
	awaitNothingPrepared(g.World)
	g.WantNow(100, 100)
}

func TestDatabaseThatIsDownFailsAllMembers(t *testing.T) {
	g := newGroupBank(t)
	g.PoolB.Close()
	for range 2 {
		err := g.Do(t.Context(), g.transfer(1))
		_, isOwn := errors.AsType[*pgxtx.MemberError](err)
		if a := wantAborted(t, err); isOwn || a.Resource != "bank_b" {
			t.Error(a)
		}
	}
	g.WantNow(100, 100)
}

func TestDeadConnectionFailsNoMember(t *testing.T) {
	g := newGroupBank(t, singleSession)
	var pid int
	m := g.transfer(1)
	m.Queue(g.B, `SELECT pg_backend_pid()`).Scan(&pid)
	wantNoErrors(t, g.Do(t.Context(), m))
	exec(t, srvB, fmt.Sprintf(`SELECT pg_terminate_backend(%d, 60000)`, pid))
	wantNoErrors(t, g.Do(t.Context(), m))
	g.WantNow(98, 102)
}

func TestLockedTableHoldsUpNoOtherMember(t *testing.T) {
	g := newGroupBank(t)
	migration := naiveBegin(t, srvB)
	_, err := migration.Exec(t.Context(), `LOCK once`)
	blocked := func() *pgxtx.Member { return g.transferAnd(10, g.B, `DELETE FROM once`) }
	waits := g.startTogether(blocked(), blocked(), g.transfer(1))
	wantNoErrors(t, err, waits[2]())
	g.WantNow(99, 101)
	wantNoErrors(t, migration.Close(t.Context()), waits[0](), waits[1]())
	g.WantNow(79, 121)
}

func TestSingleCallerTakesTheQueuedPath(t *testing.T) {
	g := newGroupBank(t, func(c *pgxpool.Config) { c.MaxConns = 1 })
	patient := g.with(pgxtx.GroupConfig{Patience: time.Minute, Timeout: time.Hour})
	const isQueued = `INSERT INTO once SELECT (current_setting('statement_timeout') = '1min')::int`
	for _, want := range []int{0, 1, 1} {
		exec(t, srvA, `DELETE FROM once`)
		wantNoErrors(t, patient.Do(t.Context(), g.transferAnd(10, g.A, isQueued)))
		if got := scan[int](t, srvA, `SELECT id FROM once`); got != want {
			t.Errorf("queued: %d, want %d", got, want)
		}
	}
	err := patient.Do(t.Context(), g.transfer(71))
	if own, ok := errors.AsType[*pgxtx.MemberError](err); !ok || own.Statement != 1 {
		t.Error(err)
	}
	wantNoErrors(t, g.Do(t.Context(), g.transferAnd(0, g.B, touchAlice)))
	unlock := lockAliceAtB(t)
	wait := g.start(t.Context(), g.transferAnd(10, g.B, touchAlice))
	g.awaitWaiting(0, 1)
	wantNoErrors(t, g.Do(t.Context(), g.transfer(10)))
	unlock()
	wantNoErrors(t, wait())
	g.WantNow(50, 150)
}
