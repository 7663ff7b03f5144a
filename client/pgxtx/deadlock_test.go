package pgxtx_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/txn"
)

// cross runs two transactions that pay in opposite directions. Each holds its first row when both
// go on to the second.
func cross(
	t *testing.T, bk *banktest.World, second func(context.Context, *pgxtx.DB, string) error,
	opts ...client.Option,
) (errs [2]error) {
	t.Helper()
	return crossAs(t, bk, [2]*client.Client{bk.Client, bk.Client}, second, opts...)
}

// crossAs is cross for two clients.
func crossAs(
	t *testing.T, bk *banktest.World, clients [2]*client.Client,
	second func(context.Context, *pgxtx.DB, string) error, opts ...client.Option,
) (errs [2]error) {
	t.Helper()
	var first, both sync.WaitGroup
	first.Add(2)
	for i, order := range [][]struct {
		db  *pgxtx.DB
		sql string
	}{{{bk.A, debit}, {bk.B, credit}}, {{bk.B, credit}, {bk.A, debit}}} {
		both.Go(func() {
			meet := sync.OnceFunc(func() { first.Done(); first.Wait() })
			errs[i] = clients[i].InTx(t.Context(), func(ctx context.Context) error {
				_, err := order[0].db.Exec(ctx, order[0].sql, 10)
				meet()
				return errors.Join(err, second(ctx, order[1].db, order[1].sql))
			}, append([]client.Option{client.Timeout(10 * time.Minute)}, opts...)...)
		})
	}
	both.Wait()
	return errs
}

// Two transactions that wait for each other in different databases: one is rolled back and says
// why, and the other commits. That holds also while they end, when their statements travel with the
// PREPARE.
func TestDeadlockOverDatabasesEnds(t *testing.T) {
	for name, second := range map[string]func(context.Context, *pgxtx.DB, string) error{
		"statements": func(ctx context.Context, db *pgxtx.DB, sql string) error {
			_, err := db.Exec(ctx, sql, 10)
			return err
		},
		"queued": func(ctx context.Context, db *pgxtx.DB, sql string) error {
			return db.Queue(ctx, sql, 10)
		},
	} {
		t.Run(name, func(t *testing.T) {
			bk, _ := realBank(t)
			errs := cross(t, bk, second)
			lost := errors.Join(errs[:]...)
			if (errs[0] == nil) == (errs[1] == nil) {
				t.Fatalf("want one that gives way: %v", lost)
			}
			for _, err := range errs {
				if err == nil {
					continue
				}
				a := wantAborted(t, err)
				d, ok := errors.AsType[*txn.Deadlock](err)
				if !ok || !a.Retryable || a.SQLState != "40P01" || len(d.Waits) != 2 ||
					!strings.Contains(a.Error(), " waits at bank_a for row (") {
					t.Errorf("%+v", a)
				}
			}
			bk.WantNow(90, 110)
		})
	}
}

// It is found also if the waiting transactions hold all connections of the pools.
func TestDeadlockOverDatabasesWithoutAFreeConnection(t *testing.T) {
	bk, _ := realBank(t)
	narrow := func(c *pgxpool.Config) { c.MaxConns = 2 }
	bk.A = pgxtx.New("bank_a", newPool(t, srvA, narrow))
	bk.B = pgxtx.New("bank_b", newPool(t, srvB, narrow))
	errs := cross(t, bk, func(ctx context.Context, db *pgxtx.DB, sql string) error {
		_, err := db.Exec(ctx, sql, 10)
		return err
	})
	if (errs[0] == nil) == (errs[1] == nil) {
		t.Fatalf("want one that gives way: %v", errs)
	}
	bk.WantNow(90, 110)
}

// forgetful is a coordinator that restarts after the first report of each transaction.
type forgetful struct {
	*coordinator.Coordinator
	told sync.Map
}

func (f *forgetful) AwaitDeadlock(ctx context.Context, w txn.LockWait) (*txn.Deadlock, error) {
	if _, again := f.told.LoadOrStore(w.ID, true); !again {
		return nil, txn.ErrUnknown
	}
	return f.Coordinator.AwaitDeadlock(ctx, w)
}

// It is found also if the first reports were lost.
func TestDeadlockOverDatabasesIsToldAgain(t *testing.T) {
	bk, coord := realBank(t)
	bk.Client = client.New(&forgetful{Coordinator: coord})
	errs := cross(t, bk, func(ctx context.Context, db *pgxtx.DB, sql string) error {
		_, err := db.Exec(ctx, sql, 10)
		return err
	}, client.Timeout(time.Minute))
	if (errs[0] == nil) == (errs[1] == nil) {
		t.Fatalf("want one that gives way: %v", errs)
	}
	if _, ok := errors.AsType[*txn.Deadlock](errors.Join(errs[:]...)); !ok {
		t.Errorf("no deadlock was found: %v", errs)
	}
	bk.WantNow(90, 110)
}

// The SDK repeats what gave way.
func TestDeadlockOverDatabasesIsRetried(t *testing.T) {
	bk, _ := realBank(t)
	errs := cross(t, bk, func(ctx context.Context, db *pgxtx.DB, sql string) error {
		_, err := db.Exec(ctx, sql, 10)
		return err
	}, client.Retry(3))
	if err := errors.Join(errs[:]...); err != nil {
		t.Error(err)
	}
	bk.WantNow(80, 120)
}

// as is a coordinator as one of several clients meets it that it separates.
type as struct {
	*coordinator.Coordinator
	name string
}

func (a as) ctx(ctx context.Context) context.Context {
	return coordinator.WithCaller(ctx, coordinator.Caller{Name: a.name})
}

func (a as) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	return a.Coordinator.Begin(a.ctx(ctx), r)
}

func (a as) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	return a.Coordinator.Commit(a.ctx(ctx), r)
}

func (a as) AwaitDeadlock(ctx context.Context, w txn.LockWait) (*txn.Deadlock, error) {
	return a.Coordinator.AwaitDeadlock(a.ctx(ctx), w)
}

// Transactions of different clients give way to each other by the word of the databases. The error
// shows none the rows of the other.
func TestDeadlockOfSeparateClientsEnds(t *testing.T) {
	bk, coord := realBank(t)
	errs := crossAs(t, bk, [2]*client.Client{client.New(as{coord, "shop"}),
		client.New(as{coord, "books"})}, func(ctx context.Context, db *pgxtx.DB, sql string) error {
		_, err := db.Exec(ctx, sql, 10)
		return err
	})
	if (errs[0] == nil) == (errs[1] == nil) {
		t.Fatalf("want one that gives way: %v", errs)
	}
	d, ok := errors.AsType[*txn.Deadlock](errors.Join(errs[:]...))
	if !ok || d.Waits[0].Lock == "" || d.Waits[1].Lock != "" || d.Waits[1].Sessions != nil {
		t.Errorf("%+v", d)
	}
	bk.WantNow(90, 110)
}

// Called processes wait as well, or have prepared their branches, while the session of the caller
// is idle.
func TestDeadlockOfCalledProcessesEnds(t *testing.T) {
	bk, coord := realBank(t)
	errs := cross(t, bk, func(ctx context.Context, db *pgxtx.DB, sql string) error {
		call, err := client.Carry(ctx)
		if err != nil {
			return err
		}
		votes, err := client.New(coord).TakePart(t.Context(), call.ID(), call.Remaining(),
			func(ctx context.Context) error {
				_, err := db.Exec(ctx, sql, 10)
				return err
			})
		if err != nil {
			err = errors.New("internal error") // More does not arrive of it.
		}
		return call.Done(votes, err)
	})
	if (errs[0] == nil) == (errs[1] == nil) {
		t.Fatalf("want one that gives way: %v", errs)
	}
	a := wantAborted(t, errors.Join(errs[:]...))
	if !a.Retryable || a.SQLState != "40P01" ||
		!strings.Contains(a.Error(), "deadlock over several databases; ") {
		t.Errorf("%+v", a)
	}
	bk.WantNow(90, 110)
}
