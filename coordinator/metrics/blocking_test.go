package metrics

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// lockQueue is a resource at which three sessions wait for the transactions in blockers.
type lockQueue struct {
	blockers []txn.Seq
	err      error
	queries  int
}

func (q *lockQueue) Waiting(_ context.Context, _ string, names []txn.Name) (txn.Waiting, error) {
	q.queries++
	if slices.ContainsFunc(names, func(n txn.Name) bool {
		return slices.Contains(q.blockers, n.Seq)
	}) {
		return txn.Waiting{Total: 3, Sessions: []txn.WaitingSession{{Since: time.Minute}}}, nil
	}
	return txn.Waiting{}, q.err
}

// overdueResource has branches of the transactions 1 to n. It lists the oldest branch last.
func overdueResource(n int) coordinator.ResourceStatus {
	r := coordinator.ResourceStatus{Name: "a", Up: true, InDoubt: n + 10}
	for seq := n; seq > 0; seq-- {
		r.OverdueBranches = append(r.OverdueBranches, participant.Listed{
			Name: txn.Name{Log: 1, Seq: txn.Seq(seq)}, Age: time.Hour - time.Duration(seq)})
	}
	return r
}

func TestOldestBlockingTransactionIsFound(t *testing.T) {
	t.Parallel()
	for seq := txn.Seq(1); seq <= 100; seq++ {
		q := &lockQueue{blockers: []txn.Seq{seq, seq + 7}}
		got := queryBlocking(t.Context(), q, overdueResource(100))
		if q.queries > 8 || got != (health.Blocking{Sessions: 3, LongestWait: time.Minute,
			Transaction: txn.NewID(1, seq)}) {
			t.Errorf("transaction %d: %+v after %d queries", seq, got, q.queries)
		}
	}
}

func TestFailedQueryForLockWaitsIsReported(t *testing.T) {
	t.Parallel()
	denied := errors.New("denied")
	for q, want := range map[*lockQueue]health.Blocking{
		{err: errors.ErrUnsupported}: {},
		{err: denied}:                {Unknown: "denied"},
		{err: denied, blockers: []txn.Seq{2}}: {Sessions: 3, LongestWait: time.Minute,
			Unknown: "find the blocking transaction: denied"},
	} {
		if got := queryBlocking(t.Context(), q, overdueResource(2)); got != want {
			t.Errorf("%+v: got %+v", q, got)
		}
	}
}

func TestOnlyOverdueBranchesCauseQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache blockingCache
		q := &lockQueue{blockers: []txn.Seq{1}}
		check := func(r coordinator.ResourceStatus, queries, sessions int) {
			t.Helper()
			facts := make([]health.Resource, 1)
			cache.addBlocking(t.Context(), q, []coordinator.ResourceStatus{r}, facts)
			if got := facts[0].Blocking; q.queries != queries || got.Sessions != sessions {
				t.Errorf("%+v after %d queries", got, q.queries)
			}
		}
		down, paused := overdueResource(1), overdueResource(1)
		down.Up, paused.Mode = false, txn.ResourcePaused
		check(overdueResource(0), 0, 0)
		check(down, 0, 0)
		check(paused, 0, 0)
		check(overdueResource(1), 1, 3)
		check(overdueResource(1), 1, 3)
		time.Sleep(blockingMaxAge)
		check(overdueResource(1), 2, 3)
		check(overdueResource(0), 2, 0)
	})
}
