package pgxtx_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

const advisoryLock = `SELECT pg_advisory_xact_lock(7)`

func isLocked(t *testing.T, s *pghost.Server) bool {
	t.Helper()
	return !scan[bool](t, s, `SELECT pg_try_advisory_xact_lock(7)`)
}

func awaitLockWait(t *testing.T, s *pghost.Server) {
	t.Helper()
	eventually(t, "a session waits for a lock", func() bool {
		return scan[bool](t, s, `SELECT count(*) > 0 FROM pg_locks WHERE NOT granted`)
	})
}

// newLaggingBank returns a real bank whose bank_b applies no commit before catchUp. reached is
// closed when the first commit waits.
func newLaggingBank(t *testing.T) (bk *banktest.World, reached chan struct{}, catchUp func()) {
	t.Helper()
	open, reached := make(chan struct{}), make(chan struct{})
	reach := sync.OnceFunc(func() { close(reached) })
	catchUp = sync.OnceFunc(func() { close(open) })
	bk, _ = gatedBank(t, func(resource string) {
		if resource == "bank_b" {
			reach()
			<-open
		}
	})
	t.Cleanup(catchUp)
	return bk, reached, catchUp
}

// inBackground runs a transaction, and returns what waits for its error.
func inBackground(
	t *testing.T, c *client.Client, fn func(context.Context) error, opts ...client.Option,
) func() error {
	done := make(chan error, 1)
	go func() { done <- c.InTx(t.Context(), fn, opts...) }()
	return func() error { return <-done }
}

// guarded takes a lock at one database, and runs a statement at another.
func guarded(lockAt *pgxtx.DB, lock string, at *pgxtx.DB, sql string) func(context.Context) error {
	return func(ctx context.Context) error {
		if _, err := lockAt.Exec(ctx, lock); err != nil {
			return err
		}
		_, err := at.Exec(ctx, sql)
		return err
	}
}

const creditBob = `UPDATE acct SET bal = bal + 30 WHERE id = 'bob'`

// A deferred constraint lets the writer's own COMMIT wait for another session.
func TestReaderKeepsLockUntilWriterHasCommitted(t *testing.T) {
	for name, opts := range map[string][]client.Option{
		"one phase": nil,
		"delegate":  {client.Delegate("bank_a")},
	} {
		t.Run(name, func(t *testing.T) {
			bk, _ := realBank(t)
			rival := naiveBegin(t, srvA)
			if _, err := rival.Exec(t.Context(), `INSERT INTO once VALUES (1)`); err != nil {
				t.Fatal(err)
			}
			result := inBackground(t, bk.Client,
				guarded(bk.B, advisoryLock, bk.A, `INSERT INTO once VALUES (1)`), opts...)
			awaitLockWait(t, srvA)
			if !isLocked(t, srvB) {
				t.Error("the lock is free before the writer has committed")
			}
			_, err := rival.Exec(t.Context(), `ROLLBACK`)
			if err := errors.Join(err, result()); err != nil || isLocked(t, srvB) {
				t.Errorf("error %v, or the lock is still held", err)
			}
		})
	}
}

func TestReaderKeepsLockUntilCommitIsApplied(t *testing.T) {
	bk, reached, catchUp := newLaggingBank(t)
	var r txn.Result
	result := inBackground(t, bk.Client, guarded(bk.A, advisoryLock, bk.B, creditBob),
		client.IdempotencyKey("k", nil), client.Wait(time.Hour), client.Report(&r))
	<-reached
	if !isLocked(t, srvA) {
		t.Error("the lock is free before bank_b has applied the commit")
	}
	catchUp()
	if err := result(); err != nil || isLocked(t, srvA) {
		t.Errorf("error %v, or the lock is still held", err)
	}
	if r.Branches[0].State != txn.BranchReadOnly {
		t.Errorf("the reader is %s", r.Branches[0].State)
	}
	bk.WantNow(100, 130)
}

func TestReaderEndsWhenInTxStopsWaiting(t *testing.T) {
	for name, opt := range map[string]client.Option{
		"decided": client.Ack(txn.AckDecided), "wait": client.Wait(time.Millisecond),
	} {
		t.Run(name, func(t *testing.T) {
			bk, _, _ := newLaggingBank(t)
			err := bk.Client.InTx(t.Context(), guarded(bk.A, advisoryLock, bk.B, creditBob), opt,
				client.IdempotencyKey("k", nil),
				client.OnLag(func(context.Context, txn.ID, []string) {}))
			if err != nil || isLocked(t, srvA) {
				t.Errorf("error %v, or the lock is still held", err)
			}
		})
	}
}

// A setting of the session is all that shows whether a reader has committed.
func TestReaderFollowsOutcome(t *testing.T) {
	for sql, want := range map[string]string{
		`INSERT INTO once VALUES (1), (1)`: "", `INSERT INTO once VALUES (1)`: "kept",
	} {
		bk, _ := realBank(t, singleSession)
		err := bk.Client.InTx(t.Context(),
			guarded(bk.A, `SELECT set_config('test.mark', 'kept', false)`, bk.B, sql))
		var got string
		if err := bk.PoolA.QueryRow(t.Context(), `SHOW test.mark`).Scan(&got); err != nil {
			t.Fatal(err)
		}
		if got != want || (err == nil) != (want != "") {
			t.Errorf("%s: error %v, and the setting is %q", sql, err, got)
		}
	}
}

func TestLostReaderDoesNotChangeOutcome(t *testing.T) {
	bk, reached, catchUp := newLaggingBank(t)
	result := inBackground(t, bk.Client, guarded(bk.A, advisoryLock, bk.B, creditBob),
		client.IdempotencyKey("k", nil), client.Wait(time.Hour))
	<-reached
	exec(t, srvA, `SELECT pg_terminate_backend(pid, 60000) FROM pg_locks
		WHERE locktype = 'advisory' AND objid = 7 AND objsubid = 1`)
	catchUp()
	if err := result(); err != nil {
		t.Error(err)
	}
	bk.WantNow(100, 130)
}

func TestOnLagRunsAfterReadersHaveEnded(t *testing.T) {
	bk, _, _ := newLaggingBank(t)
	calls := 0
	err := bk.Client.InTx(t.Context(), guarded(bk.A, advisoryLock, bk.B, creditBob),
		client.IdempotencyKey("k", nil), client.Wait(time.Millisecond),
		client.OnLag(func(context.Context, txn.ID, []string) {
			if calls++; bk.PoolA.Stat().AcquiredConns() != 0 {
				t.Error("the reader still has its connection")
			}
		}))
	if err != nil || calls != 1 {
		t.Errorf("%d calls: %v", calls, err)
	}
}

// The younger transaction waits in its plain COMMIT, which cannot be cancelled.
func TestDeadlockThroughReaderIsFound(t *testing.T) {
	bk, _ := realBank(t)
	const insert = `INSERT INTO once VALUES (1)`
	var younger func() error
	a := wantAborted(t, bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		if _, err := client.IDFrom(ctx); err != nil {
			return err
		}
		if _, err := bk.A.Exec(ctx, insert); err != nil {
			return err
		}
		younger = inBackground(t, bk.Client, guarded(bk.B, advisoryLock, bk.A, insert),
			client.Timeout(2*testmain.Timeout))
		awaitLockWait(t, srvA)
		_, err := bk.B.Exec(ctx, advisoryLock)
		return err
	}, client.Timeout(testmain.Timeout)))
	if err := younger(); err != nil || a.SQLState != "40P01" {
		t.Errorf("the older one: %v; the younger one: %v", a, err)
	}
}

func singleSession(c *pgxpool.Config) { c.MaxConns = 1 }
