package branches_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/txn"
)

// nobody is a coordinator that has nothing to decide: all branches only read.
type nobody struct{}

func (nobody) Begin(_ context.Context, r txn.BeginRequest) (txn.Begun, error) {
	begun := txn.Begun{ID: txn.NewID(1, 1)}
	for i, name := range r.Resources {
		no := txn.BranchNo(i + 1)
		begun.Branches = append(begun.Branches,
			txn.Enlisted{Branch: no, Resource: name, Name: txn.NameOf(begun.ID, no)})
	}
	return begun, nil
}

func (nobody) Commit(context.Context, txn.CommitRequest) (txn.Result, error) {
	return txn.Result{}, txn.ErrUnknown
}

func (nobody) Outcome(context.Context, txn.ID) (txn.Result, error) {
	return txn.Result{}, txn.ErrUnknown
}

// small is a pool with few connections.
type small struct {
	name string
	free chan struct{}
}

func (s *small) pool() branches.Pool[*reading] {
	return branches.Pool[*reading]{Key: s, Resource: s.name, Setting: "MaxConns",
		Load: func() (int, int) { return cap(s.free), cap(s.free) },
		Get: func(ctx context.Context) (*reading, error) {
			select {
			case <-s.free:
				return &reading{s}, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}}
}

// use joins the transaction of ctx.
func (s *small) use(ctx context.Context) error {
	_, err := client.Join(ctx, s.name, func(
		ctx context.Context, _ client.OpenOptions,
	) (client.Branch, error) {
		b, err := branches.Take(ctx, s.pool())
		if err != nil {
			return nil, err
		}
		return b, nil
	})
	return err
}

// reading is a branch that only reads.
type reading struct{ s *small }

func (*reading) Review(context.Context) client.Review {
	return client.Review{Finding: client.FoundReader}
}

func (*reading) Prepare(context.Context, txn.Name) client.Ending { return client.Ending{} }

func (b *reading) Finish(_ context.Context, commit bool) client.Ending {
	b.s.free <- struct{}{}
	if commit {
		return client.Ending{Standing: txn.StandingCommitted}
	}
	return client.Ending{Standing: txn.StandingRolledBack}
}

// TestPoolsDoNotDeadlock: two transactions have the only connection of one pool each, and want the
// other's. One gives up, and the other goes on. A third has none, and waits for longer. Each
// transaction has its own Client, so only the timeout can end the cycle.
func TestPoolsDoNotDeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := &small{"a", make(chan struct{}, 1)}, &small{"b", make(chan struct{}, 1)}
		a.free <- struct{}{}
		b.free <- struct{}{}
		results := make(chan error, 3)
		begin := func(order ...*small) {
			go func() {
				results <- client.New(nobody{}).InTx(t.Context(), func(ctx context.Context) error {
					for _, s := range order {
						if err := s.use(ctx); err != nil {
							return err
						}
						time.Sleep(2 * time.Second)
					}
					return nil
				})
			}()
			time.Sleep(time.Second)
		}
		begin(a, b)
		begin(b, a)
		time.Sleep(2 * time.Second)
		begin(a)
		err := <-results
		if !errors.Is(err, context.DeadlineExceeded) ||
			!strings.Contains(err.Error(), "no connection within 30s") ||
			!strings.Contains(err.Error(), "at most 1; raise MaxConns") {
			t.Errorf("the first: %v", err)
		}
		for range 2 {
			if err := <-results; err != nil {
				t.Errorf("another: %v", err)
			}
		}
	})
}

// TestTakeBlamesNoFullPool if that is not the reason.
func TestTakeBlamesNoFullPool(t *testing.T) {
	refused := errors.New("connection refused")
	p := branches.Pool[int]{Load: func() (int, int) { return 1, 1 },
		Get: func(context.Context) (int, error) { return 0, refused }}
	if _, err := branches.Take(t.Context(), p); err != refused {
		t.Error(err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := branches.Take(ended, p); err != refused {
		t.Error(err)
	}
}

// TestTakeBlamesAFullPool also if the time of the whole transaction has passed first.
func TestTakeBlamesAFullPool(t *testing.T) {
	p := branches.Pool[int]{Load: func() (int, int) { return 1, 1 }, Setting: "MaxConns",
		Get: func(ctx context.Context) (int, error) { return 0, ctx.Err() }}
	ended, cancel := context.WithCancelCause(t.Context())
	cancel(context.DeadlineExceeded)
	_, err := branches.Take(ended, p)
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "MaxConns") {
		t.Error(err)
	}
}

// TestTakeBlamesAPoolWhenBothLimitsEnd: Timeout limits the wait and the whole transaction, so both
// end at the same moment, in either order.
func TestTakeBlamesAPoolWhenBothLimitsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &small{"a", make(chan struct{}, 1)}
		a.free <- struct{}{}
		err := client.New(nobody{}).InTx(t.Context(), func(ctx context.Context) error {
			// The wait ends first, and the context before Get has returned.
			ctx, cancel := context.WithTimeout(ctx, txn.DefaultTimeout+time.Second)
			defer cancel()
			p := a.pool()
			p.Get = func(waiting context.Context) (*reading, error) {
				<-ctx.Done()
				return nil, waiting.Err()
			}
			if err := a.use(ctx); err != nil {
				return err
			}
			_, err := client.Join(ctx, "b", func(
				ctx context.Context, _ client.OpenOptions,
			) (client.Branch, error) {
				return branches.Take(ctx, p)
			})
			return err
		})
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "MaxConns") {
			t.Error(err)
		}
	})
}

// TestTakeBlamesAPoolThatHasJustEmptied: the transactions that filled it had the same timeout.
func TestTakeBlamesAPoolThatHasJustEmptied(t *testing.T) {
	used := 4
	p := branches.Pool[int]{Load: func() (int, int) { return used, 4 }, Setting: "MaxConns",
		Get: func(ctx context.Context) (int, error) { used = 0; return 0, ctx.Err() }}
	ended, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if _, err := branches.Take(ended, p); !strings.Contains(err.Error(), "MaxConns") {
		t.Error(err)
	}
}
