package pgxtx_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// failureSpy is a coordinator that keeps the reported failures.
type failureSpy struct {
	*coordinator.Coordinator
	failures chan txn.Failure
}

func (s failureSpy) ReportFailures(_ context.Context, r txn.FailureReport) error {
	for _, f := range r.Failures {
		s.failures <- f
	}
	return nil
}

func TestFailedMemberIsReportedButMissingRowIsNot(t *testing.T) {
	g := newGroupBank(t)
	spy := failureSpy{g.Coord, make(chan txn.Failure, 10)}
	c := client.New(spy)
	err := c.InTx(t.Context(), func(ctx context.Context) error {
		return g.A.QueryRow(ctx, "SELECT 1 WHERE false").Scan(new(int))
	})
	if !errors.Is(err, pgx.ErrNoRows) || len(spy.failures) != 0 {
		t.Fatalf("%d failures after %v", len(spy.failures), err)
	}
	group := pgxtx.NewGroup(c, []*pgxtx.DB{g.A, g.B}, pgxtx.GroupConfig{Timeout: testmain.Timeout})
	if err := group.Do(t.Context(), g.transfer(1e6)); err == nil || len(spy.failures) != 0 {
		t.Fatalf("%d failures after an uncovered transfer: %v", len(spy.failures), err)
	}
	err = group.Do(t.Context(), g.transferAnd(1, g.B, "SELECT * FROM missing"))
	if len(spy.failures) != 1 {
		t.Fatalf("%d failures after %v", len(spy.failures), err)
	}
	if f := <-spy.failures; f.Resource != "bank_b" || f.SQLState != "42P01" {
		t.Errorf("%+v", f)
	}
}

func TestOwnRollbacksAreNotReported(t *testing.T) {
	g := newGroupBank(t)
	spy := failureSpy{g.Coord, make(chan txn.Failure, 10)}
	const noRow = "DELETE FROM acct WHERE false"
	for name, fn := range map[string]func(context.Context) error{
		"row count": func(ctx context.Context) error { return g.A.QueueExactly(ctx, 1, noRow) },
		"Rollback": func(ctx context.Context) error {
			tx, err := g.A.Tx(ctx)
			if err != nil {
				return err
			}
			return tx.Rollback(ctx)
		},
		"batch callback": func(ctx context.Context) error {
			var batch pgx.Batch
			batch.Queue("SELECT 1 WHERE false").QueryRow(func(row pgx.Row) error {
				return row.Scan(new(int))
			})
			return g.A.SendBatch(ctx, &batch).Close()
		},
		"cancelled statement": func(ctx context.Context) error {
			_, err := g.A.Exec(ctx, noRow)
			ctx, cancel := context.WithCancel(ctx)
			cancel()
			_, _ = g.A.Exec(ctx, noRow)
			return errors.Join(err, errors.New("sold out"))
		},
	} {
		_ = wantAborted(t, client.New(spy).InTx(t.Context(), fn))
		if len(spy.failures) > 0 {
			t.Errorf("%s: reported as %+v", name, <-spy.failures)
		}
	}
	var r txn.Result
	err := client.New(spy).InTx(t.Context(), func(ctx context.Context) error {
		return errors.Join(g.A.Queue(ctx, noRow), g.B.QueueExactly(ctx, 1, noRow))
	}, client.Report(&r))
	if !errors.Is(err, pgxtx.ErrRows) || r.SQLState != "23000" {
		t.Errorf("the coordinator has SQLSTATE %q after %v, want a violation", r.SQLState, err)
	}
}

func TestBlockedMembersAreReportedWhenTheyTimeOut(t *testing.T) {
	g := newGroupBank(t)
	defer lockAliceAtB(t)()
	spy := failureSpy{g.Coord, make(chan txn.Failure, 1000)}
	group := pgxtx.NewGroup(client.New(spy), []*pgxtx.DB{g.A, g.B},
		pgxtx.GroupConfig{Timeout: testmain.Timeout})
	const members = 3
	var blocked atomic.Int32
	testmain.StageExpiry(t, 600*time.Millisecond, func(limit time.Duration) bool {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		before := blocked.Load()
		var callers sync.WaitGroup
		for range members {
			callers.Go(func() {
				err := group.Do(ctx, g.transferAnd(1, g.B, touchAlice))
				if a, ok := errors.AsType[*client.AbortedError](err); ok && a.Resource == "bank_b" {
					blocked.Add(1)
				}
			})
		}
		callers.Wait()
		return blocked.Load() == before+members
	})
	if len(spy.failures) != int(blocked.Load()) {
		t.Errorf("%d failures for %d timeouts", len(spy.failures), blocked.Load())
	}
	want := txn.Failure{Resource: "bank_b", SQLState: "55P03", Count: 1}
	for len(spy.failures) > 0 {
		if f := <-spy.failures; f != want {
			t.Errorf("%+v", f)
		}
	}
}

func TestTimeoutIsNotReportedIfAnotherMemberCommitted(t *testing.T) {
	g := newGroupBank(t)
	defer lockAliceAtB(t)()
	spy := failureSpy{g.Coord, make(chan txn.Failure, 1000)}
	g.Group = pgxtx.NewGroup(client.New(spy), []*pgxtx.DB{g.A, g.B},
		pgxtx.GroupConfig{Timeout: 5 * time.Minute})
	ctx, expire := context.WithCancelCause(t.Context())
	wait := g.start(ctx, g.transferAnd(1, g.B, touchAlice))
	g.awaitWaiting(0, 1)
	wantNoErrors(t, g.Do(t.Context(), g.transfer(1)))
	expire(context.DeadlineExceeded)
	if a := wantAborted(t, wait()); a.Resource != "bank_b" {
		t.Errorf("got %v, want a timeout at bank_b", a)
	}
	if len(spy.failures) > 0 {
		t.Errorf("reported as %+v", <-spy.failures)
	}
}
