package sqlresource

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// fakeDatabase counts the open sessions of one resource.
type fakeDatabase struct {
	*Resource[*countedSession]
	open   atomic.Int32
	isFull atomic.Bool
}

type countedSession struct {
	fakeSession
	db *fakeDatabase
}

func (s *countedSession) Discard() <-chan struct{} {
	s.db.open.Add(-1)
	return nil
}

var errFull = errors.New("too many connections")

// newFakeDatabase returns a database of a server with 100 connections, and holds its resolver lock.
func newFakeDatabase(t *testing.T, server string, budget int) *fakeDatabase {
	db := &fakeDatabase{}
	connect := func(context.Context) (*countedSession, Server, error) {
		if db.isFull.Load() {
			return nil, Server{}, errFull
		}
		db.open.Add(1)
		return &countedSession{db: db}, Server{ID: t.Name() + server, MaxConns: 100}, nil
	}
	db.Resource = New(Dialect[*countedSession]{Connect: connect,
		Take: func(ctx context.Context, f txn.Fence, _ string) (*Right[*countedSession], error) {
			s, _, err := connect(ctx)
			return &Right[*countedSession]{Log: f.Log, Epoch: f.Epoch, Control: s}, err
		}}, Limits{MaxServerConns: budget})
	t.Cleanup(db.Close)
	err := errors.Join(db.Hello(t.Context(), txn.Fence{Log: 1, Epoch: 1}),
		db.Use(t.Context(), shortQuery))
	if err != nil {
		t.Fatal(err)
	}
	return db
}

func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func shortQuery(*countedSession) error {
	<-time.After(time.Millisecond)
	return nil
}

// startLoad runs 20 callers until stop is called.
func startLoad(
	t *testing.T, use func(context.Context, func(*countedSession) error) error,
) (stop func()) {
	var isStopped atomic.Bool
	var callers sync.WaitGroup
	for range 20 {
		callers.Go(func() {
			for !isStopped.Load() {
				if err := use(t.Context(), shortQuery); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	advance(300 * time.Millisecond)
	return func() {
		isStopped.Store(true)
		callers.Wait()
	}
}

func (db *fakeDatabase) wantOpen(t *testing.T, when string, want int32) {
	t.Helper()
	if got := db.open.Load(); got != want {
		t.Errorf("%s: %d connections, want %d", when, got, want)
	}
}

func TestDatabasesOfAServerShareItsBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newFakeDatabase(t, "one", 12), newFakeDatabase(t, "one", 0)
		elsewhere := newFakeDatabase(t, "two", 0)
		defer startLoad(t, a.Use)()
		a.wantOpen(t, "the only busy database", 10)
		defer startLoad(t, b.Use)()
		a.wantOpen(t, "the first busy database", 6)
		b.wantOpen(t, "the second busy database", 6)
		defer startLoad(t, elsewhere.Use)()
		elsewhere.wantOpen(t, "another server", defaultConns+1)
	})
}

func TestDefaultBudgetIsHalfOfTheServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var db *fakeDatabase
		for range 20 {
			db = newFakeDatabase(t, "", 0)
		}
		defer startLoad(t, db.Use)()
		db.wantOpen(t, "with 19 idle databases", 50-19*2)
	})
}

func TestIdlePoolKeepsOnlyTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newFakeDatabase(t, "", 0)
		startLoad(t, db.Poll)()
		db.wantOpen(t, "after overlapping polls", 2)
		startLoad(t, db.Use)()
		advance(2 * idleTimeout)
		db.wantOpen(t, "with the resolver lock", 2)

		db.isFull.Store(true)
		startLoad(t, db.Use)()
		db.Release(1)
		if err := db.Use(t.Context(), shortQuery); !errors.Is(err, errFull) {
			t.Errorf("without a session at a full server: %v", err)
		}
		db.isFull.Store(false)
		startLoad(t, db.Use)()
		advance(2 * idleTimeout)
		db.wantOpen(t, "without the resolver lock", 0)
	})
}

func TestBorrowDoesNotWaitForAStalledSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newFakeDatabase(t, "", 1)
		stop := startLoad(t, db.Use)
		if err := db.Borrow(t.Context(), shortQuery); err != nil {
			t.Errorf("at a busy pool: %v", err)
		}
		stop()
		err := db.Use(t.Context(), func(*countedSession) error {
			return db.Borrow(t.Context(), shortQuery)
		})
		if !errors.Is(err, ErrNoSession) {
			t.Errorf("at a stalled pool: %v", err)
		}
	})
}
