package pgxtx_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/txn"
)

func repeatableRead(bk *banktest.World) client.Option {
	return client.GlobalIsolation(client.RepeatableRead, bk.A, bk.B)
}

func TestSnapshotsCommitWithEveryPlan(t *testing.T) {
	for want, opt := range map[txn.Plan]client.Option{
		txn.PlanClassic:  client.IdempotencyKey("k", nil),
		txn.PlanDelegate: client.Delegate("bank_a"),
	} {
		t.Run(want.String(), func(t *testing.T) {
			bk, _ := realBank(t)
			var r txn.Result
			err := bk.Client.InTx(t.Context(), bk.QueueTransfer, repeatableRead(bk), opt,
				client.Report(&r))
			if err != nil || r.Plan != want {
				t.Errorf("plan %s: %v", r.Plan, err)
			}
			bk.WantNow(70, 130)
		})
	}
}

func TestSnapshotsAreOpenBeforeFunctionRuns(t *testing.T) {
	bk, _ := realBank(t)
	var alice, bob int
	err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		return errors.Join(
			bk.A.QueryRow(ctx, `SELECT bal FROM acct WHERE id = 'alice'`).Scan(&alice),
			bk.Client.InTx(client.Detach(ctx), bk.Transfer),
			readBobUnder(bk, `INSERT INTO once VALUES (1)`, &bob)(ctx))
	}, repeatableRead(bk))
	if err != nil || alice != 100 || bob != 100 || scan[int](t, srvA, `SELECT id FROM once`) != 1 {
		t.Errorf("read %d and %d: %v", alice, bob, err)
	}
}

func TestSnapshotConflictIsRetried(t *testing.T) {
	bk, _ := realBank(t)
	tries := 0
	conflict := func(ctx context.Context) error {
		if tries++; tries <= 2 {
			exec(t, srvB, creditBob)
		}
		return copyPlusOne(bk)(ctx)
	}
	a := wantAborted(t, bk.Client.InTx(t.Context(), conflict, repeatableRead(bk)))
	if a.SQLState != "40001" || a.Resource != "bank_b" {
		t.Errorf("%+v", *a)
	}
	if err := bk.Client.InTx(t.Context(), conflict, repeatableRead(bk),
		client.Retry(1)); err != nil {
		t.Error(err)
	}
	bk.WantNow(101, 161)
}

// hastyChecker gives up on a database that lags after a moment.
type hastyChecker struct{ *barrierSpy }

func (h hastyChecker) CheckRead(ctx context.Context, c txn.ReadCheck) ([]string, error) {
	return h.Coordinator.CheckRead(shortDeadline{ctx}, c)
}

func TestSnapshotsOfLaggingDatabaseAreRetryable(t *testing.T) {
	bk, _, _ := newLaggingBank(t)
	if err := bk.Client.InTx(t.Context(), bk.Transfer, client.Ack(txn.AckDecided)); err != nil {
		t.Fatal(err)
	}
	awaitOnlyBLags(bk)
	c := client.New(hastyChecker{&barrierSpy{Coordinator: bk.Coord}})
	a := wantAborted(t, c.InTx(t.Context(), func(context.Context) error {
		t.Error("the function ran on half of a transfer")
		return nil
	}, repeatableRead(bk)))
	if !a.Retryable || a.Resource != "bank_b" {
		t.Errorf("%+v", *a)
	}
}

func TestSnapshotsRefuseOtherDatabasesAndCalls(t *testing.T) {
	bk, _ := realBank(t)
	for name, fn := range map[string]func(context.Context) error{
		"another database": bk.Transfer,
		"a call": func(ctx context.Context) error {
			return call(ctx, bk.Client, bk.Transfer)
		},
	} {
		err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
			_ = fn(ctx)
			return nil
		}, client.GlobalIsolation(client.RepeatableRead, bk.A))
		if !errors.Is(wantAborted(t, err), client.ErrNoSnapshot) {
			t.Errorf("%s: %v", name, err)
		}
	}
	err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		return call(ctx, client.New(newJudge(t), repeatableRead(bk)), bk.Transfer)
	})
	if !errors.Is(err, client.ErrOption) {
		t.Errorf("a called process with snapshots: %v", err)
	}
	bk.WantNow(100, 100)
}

// Callers that took one pool's connection each could wait for each other until their timeout.
func TestSnapshotsTakeConnectionsInOrder(t *testing.T) {
	bk, _ := realBank(t, singleSession)
	held, err := bk.PoolA.Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	before := bk.PoolB.Stat().AcquireCount()
	err = bk.Client.InTx(t.Context(), copyPlusOne(bk), repeatableRead(bk),
		client.Timeout(time.Second))
	if held.Release(); err == nil || bk.PoolB.Stat().AcquireCount() != before {
		t.Fatalf("the second connection was taken before the first: %v", err)
	}
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 5 {
				_, _, readErr := readBalances(bk)
				err := bk.Client.InTx(t.Context(), copyPlusOne(bk), repeatableRead(bk),
					client.Retry(20))
				if err := errors.Join(readErr, err); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	bk.WantNow(140, 140)
}

func TestSnapshotsRefuseLockOfTransaction(t *testing.T) {
	bk, _ := realBank(t)
	err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		_, err := bk.Client.Lock(ctx, "books")
		return err
	}, repeatableRead(bk))
	if !strings.Contains(wantAborted(t, err).Error(), "take it before InTx") {
		t.Error(err)
	}
}
