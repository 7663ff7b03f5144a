package pgxtx_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/txn"
)

func readCommitted() client.Option { return client.GlobalIsolation(client.ReadCommitted) }

// barrierSpy is a coordinator that records barriers. If it is hasty, they give up after a moment.
type barrierSpy struct {
	*coordinator.Coordinator
	isHasty  bool
	branches []txn.BranchNo
}

// shortDeadline has a deadline, but does not end at it, so the coordinator's answer always arrives.
type shortDeadline struct{ context.Context }

func (shortDeadline) Deadline() (time.Time, bool) {
	return time.Now().Add(100 * time.Millisecond), true
}

func (s *barrierSpy) AwaitCommits(ctx context.Context, b txn.Barrier) error {
	s.branches = append(s.branches, b.Branch)
	if s.isHasty {
		ctx = shortDeadline{ctx}
	}
	return s.Coordinator.AwaitCommits(ctx, b)
}

// readBobUnder takes a lock at bank_a, and then reads at bank_b.
func readBobUnder(bk *banktest.World, lock string, bob *int) func(context.Context) error {
	return func(ctx context.Context) error {
		if _, err := bk.A.Exec(ctx, lock); err != nil {
			return err
		}
		return bk.B.QueryRow(ctx, `SELECT bal FROM acct WHERE id = 'bob'`).Scan(bob)
	}
}

// awaitOnlyBLags passes a barrier at bank_a, which may lag too on a busy machine.
func awaitOnlyBLags(bk *banktest.World) {
	bk.T.Helper()
	err := bk.Client.InTx(bk.T.Context(), guarded(bk.B, `SELECT 1`, bk.A, `SELECT 1`),
		readCommitted(), client.Retry(10))
	if err != nil {
		bk.T.Fatal(err)
	}
}

// wantLagRefused checks a transaction that reads at bank_b while that lags.
func wantLagRefused(bk *banktest.World, fn func(context.Context) error) {
	bk.T.Helper()
	awaitOnlyBLags(bk)
	hasty := client.New(&barrierSpy{Coordinator: bk.Coord, isHasty: true}, readCommitted())
	a := wantAborted(bk.T, hasty.InTx(bk.T.Context(), fn))
	if !a.Retryable || a.SQLState != "40001" || a.Resource != "bank_b" ||
		!strings.Contains(a.Error(), `"bank_b" has not applied the commit`) {
		bk.T.Errorf("%+v", *a)
	}
}

func TestNextHolderOfLockSeesOtherDatabase(t *testing.T) {
	for _, lock := range []string{advisoryLock, `UPDATE acct SET bal = bal WHERE id = 'alice'`,
		`SELECT FROM acct WHERE id = 'alice' FOR UPDATE`, `LOCK TABLE once`} {
		t.Run(lock, func(t *testing.T) {
			bk, _, catchUp := newLaggingBank(t)
			err := bk.Client.InTx(t.Context(), guarded(bk.A, lock, bk.B, creditBob),
				readCommitted(), client.Ack(txn.AckDecided))
			if err != nil {
				t.Fatal(err)
			}
			var bob int
			read := readBobUnder(bk, lock, &bob)
			if err := bk.Client.InTx(t.Context(), read); err != nil || bob != 100 {
				t.Fatalf("without the option: %d, %v", bob, err)
			}
			wantLagRefused(bk, read)
			wantLagRefused(bk, func(ctx context.Context) error {
				return errors.New(read(ctx).Error())
			})
			result := inBackground(t, bk.Client, read, readCommitted(), client.Retry(10))
			catchUp()
			if err := result(); err != nil || bob != 130 {
				t.Errorf("read %d, %v", bob, err)
			}
		})
	}
}

func TestEveryKindOfStatementWaits(t *testing.T) {
	bk, _, _ := newLaggingBank(t)
	if err := bk.Client.InTx(t.Context(), bk.Transfer, client.Ack(txn.AckDecided)); err != nil {
		t.Fatal(err)
	}
	const sql = `DELETE FROM once`
	for name, run := range map[string]func(context.Context, pgx.Tx){
		"Exec":  func(ctx context.Context, _ pgx.Tx) { _, _ = bk.B.Exec(ctx, sql) },
		"Queue": func(ctx context.Context, _ pgx.Tx) { _ = bk.B.Queue(ctx, sql) },
		"Tx":    func(ctx context.Context, _ pgx.Tx) { _, _ = bk.B.Tx(ctx) },
		"SendBatch": func(ctx context.Context, _ pgx.Tx) {
			batch := &pgx.Batch{QueuedQueries: []*pgx.QueuedQuery{{SQL: sql}}}
			_ = bk.B.SendBatch(ctx, batch).Close()
		},
		"CopyFrom": func(ctx context.Context, _ pgx.Tx) {
			_, _ = bk.B.CopyFrom(ctx, pgx.Identifier{"once"}, []string{"id"}, pgx.CopyFromRows(nil))
		},
		"a savepoint, with another context": func(_ context.Context, savepoint pgx.Tx) {
			_, _ = savepoint.Exec(t.Context(), sql)
			_ = savepoint.Rollback(t.Context())
		},
	} {
		t.Log(name)
		wantLagRefused(bk, func(ctx context.Context) error {
			tx, err := bk.B.Tx(ctx)
			if err != nil {
				return err
			}
			savepoint, err := tx.Begin(ctx)
			if err != nil {
				return err
			}
			_, err = bk.A.Exec(ctx, advisoryLock)
			run(ctx, savepoint) // Its error is ignored.
			return err
		})
	}
}

func TestBarrierIsAskedOnlyAfterWorkElsewhere(t *testing.T) {
	bk, coord := realBank(t)
	// a and b are statements, A and B queued ones; ( and ) open and close rows at bank_a, and c
	// takes its connection.
	for steps, want := range map[string][]txn.BranchNo{
		"aaa": nil, "AB": nil, "Ab": nil, "abbb": {2}, "aBB": {2}, "abab": {2, 1, 2},
		"(bb)bb": {2, 2, 2}, "cbb": {2, 2},
	} {
		spy := &barrierSpy{Coordinator: coord}
		err := client.New(spy, readCommitted()).InTx(t.Context(), func(ctx context.Context) error {
			return playSteps(ctx, bk, steps)
		})
		if err != nil || !slices.Equal(spy.branches, want) {
			t.Errorf("%s: barriers %v, want %v: %v", steps, spy.branches, want, err)
		}
	}
}

func playSteps(ctx context.Context, bk *banktest.World, steps string) (err error) {
	dbs := map[rune]*pgxtx.DB{'a': bk.A, 'A': bk.A, 'b': bk.B, 'B': bk.B}
	var rows pgx.Rows
	for _, step := range steps {
		switch step {
		case 'a', 'b':
			_, err = dbs[step].Exec(ctx, `SELECT 1`)
		case 'A', 'B':
			err = dbs[step].Queue(ctx, `DELETE FROM once`)
		case '(':
			rows, err = bk.A.Query(ctx, `SELECT * FROM acct FOR UPDATE`)
		case ')':
			rows.Close()
		case 'c':
			var tx pgx.Tx
			if tx, err = bk.A.Tx(ctx); err == nil {
				tx.Conn()
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func TestLockHolderIsPreparedWithReadCommitted(t *testing.T) {
	bk, _ := realBank(t)
	var r txn.Result
	err := bk.Client.InTx(t.Context(), guarded(bk.A, advisoryLock, bk.B, creditBob),
		readCommitted(), client.Report(&r))
	if err != nil || len(r.Branches) != 2 || r.Branches[0].State != txn.BranchCommitted {
		t.Errorf("%+v: %v", r, err)
	}
	var bob int
	err = bk.Client.InTx(t.Context(), readBobUnder(bk, advisoryLock, &bob), readCommitted(),
		client.Report(&r))
	if err != nil || r.Plan != txn.PlanNone {
		t.Errorf("without a writer: %+v: %v", r, err)
	}
}

func TestReadCommittedOverridesDefaultOfSession(t *testing.T) {
	bk, _ := realBank(t, singleSession)
	_, err := bk.PoolA.Exec(t.Context(), `SET default_transaction_isolation = 'repeatable read'`)
	var level string
	err = errors.Join(err, bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		return bk.A.QueryRow(ctx, `SHOW transaction_isolation`).Scan(&level)
	}, readCommitted()))
	if err != nil || level != "read committed" {
		t.Errorf("%q: %v", level, err)
	}
}

// The other transaction is prepared at bank_b, and its delegate waits for the lock of this one.
func TestBarrierDoesNotWaitForUncommittedDelegate(t *testing.T) {
	bk, _ := realBank(t)
	var other func() error
	var bob int
	err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		if _, err := bk.A.Exec(ctx, debit, 1); err != nil {
			return err
		}
		other = inBackground(t, bk.Client, bk.QueueTransfer, client.Delegate("bank_a"))
		awaitLockWait(t, srvA)
		eventually(t, "bank_b is prepared", func() bool {
			return scan[bool](t, srvB, "SELECT count(*) > 0 FROM "+preparedWork)
		})
		return readBobUnder(bk, `SELECT 1`, &bob)(ctx)
	}, readCommitted())
	if err := errors.Join(err, other()); err != nil || bob != 100 {
		t.Errorf("read %d, %v", bob, err)
	}
	bk.WantNow(69, 130)
}

// silentClient never gets its Commit to the coordinator.
type silentClient struct{ *coordinator.Coordinator }

func (silentClient) Commit(context.Context, txn.CommitRequest) (txn.Result, error) {
	return txn.Result{}, txn.Refusef(txn.ReasonDenied, "", "gone")
}

func (silentClient) Outcome(context.Context, txn.ID) (txn.Result, error) {
	return txn.Result{}, txn.Refusef(txn.ReasonDenied, "", "gone")
}

func TestBarrierFinishesDelegateOfDeadClient(t *testing.T) {
	bk, coord := realBank(t)
	err := client.New(silentClient{coord}).InTx(t.Context(), bk.Transfer, client.Delegate("bank_a"),
		client.Timeout(time.Hour))
	if !errors.Is(err, client.ErrInDoubt) {
		t.Fatal(err)
	}
	bk.WantNow(70, 100)
	var bob int
	err = bk.Client.InTx(t.Context(), readBobUnder(bk, advisoryLock, &bob), readCommitted(),
		client.Retry(10))
	if err != nil || bob != 130 {
		t.Errorf("read %d, %v", bob, err)
	}
}

// call runs fn as a called process does.
func call(ctx context.Context, service *client.Client, fn func(context.Context) error) error {
	c, err := client.Carry(ctx)
	if err != nil {
		return err
	}
	return c.Done(service.TakePart(client.Detach(ctx), c.ID(), c.Remaining(), fn))
}

func TestBarrierCoversCalledProcesses(t *testing.T) {
	bk, _, catchUp := newLaggingBank(t)
	if err := bk.Client.InTx(t.Context(), bk.Transfer, client.Ack(txn.AckDecided)); err != nil {
		t.Fatal(err)
	}
	read := func(db *pgxtx.DB) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := db.Exec(ctx, `SELECT FROM acct`)
			return err
		}
	}
	service := client.New(bk.Coord, readCommitted())
	wantLagRefused(bk, func(ctx context.Context) error {
		return errors.Join(call(ctx, service, read(bk.A)), read(bk.B)(ctx))
	})
	hasty := client.New(&barrierSpy{Coordinator: bk.Coord, isHasty: true}, readCommitted())
	wantLagRefused(bk, func(ctx context.Context) error {
		return errors.Join(read(bk.A)(ctx), call(ctx, hasty, read(bk.B)))
	})
	a := wantAborted(t, service.InTx(t.Context(), func(ctx context.Context) error {
		return errors.Join(read(bk.A)(ctx), call(ctx, bk.Client, read(bk.B)))
	}))
	if a.Retryable || !strings.Contains(a.Error(), "give its client.New the option") {
		t.Errorf("a called process without the option: %+v", *a)
	}
	catchUp()
	if err := service.InTx(t.Context(), func(ctx context.Context) error {
		return call(ctx, service, bk.Transfer)
	}, client.Retry(10)); err != nil {
		t.Error(err)
	}
	bk.WantNow(40, 160)
}

func TestBarrierRefusesSecondLog(t *testing.T) {
	bk, _ := realBank(t)
	other := banktest.OpenCoordinator(t)
	if err := client.New(other).InTx(t.Context(), bk.Transfer); err != nil {
		t.Fatal(err)
	}
	a := wantAborted(t, bk.Client.InTx(t.Context(), bk.Transfer, readCommitted()))
	if txn.ReasonOf(a) != txn.ReasonOtherLog || a.Retryable {
		t.Errorf("%+v", *a)
	}
	bk.WantNow(70, 130)
}

func TestReadCommittedRefusesWhatCannotWait(t *testing.T) {
	bk := newBank(t)
	for want, fn := range map[string]func(context.Context) error{
		"does not implement CommitAwaiter": bk.Transfer,
		"does not implement IsolatedBranch": func(ctx context.Context) error {
			_, err := client.Join(ctx, "other", stranger)
			return err
		},
	} {
		err := bk.Client.InTx(t.Context(), fn, readCommitted())
		if !errors.Is(err, client.ErrOption) || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
	bk.WantNow(100, 100)
}
