//go:build integration || soak

package replica

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// worker moves money at one replica.
type worker struct {
	*testNode
	stop    func()
	commits atomic.Int64
}

func startWorker(b *banktest.World) *worker {
	w := &worker{testNode: startReplica(b, func(c *Config) { c.Drain = time.Minute })}
	working, stop := context.WithCancel(b.T.Context())
	var loop sync.WaitGroup
	loop.Go(func() {
		for working.Err() == nil {
			if err := w.client.InTx(context.Background(), b.Transfer); err != nil {
				b.T.Errorf("a transaction has failed: %v", err)
				return
			}
			w.commits.Add(1)
		}
	})
	w.stop = func() { stop(); loop.Wait() }
	b.T.Cleanup(w.stop)
	return w
}

// TestRollingRestartFailsNoTransaction replaces each of three replicas twice, while all of them
// change the same rows.
func TestRollingRestartFailsNoTransaction(t *testing.T) {
	b := newBank(t)
	must(t, banktest.A.Exec(t.Context(), "postgres", `UPDATE acct SET bal = bal + 10000000`))
	var workers [3]*worker
	for i := range workers {
		workers[i] = startWorker(b)
	}
	var commits int64
	leave := func(w *worker) {
		w.stop()
		must(t, w.Close())
		commits += w.commits.Load()
	}
	for turn := range 2 * len(workers) {
		for _, w := range workers {
			want := w.commits.Load() + 10
			testmain.Await(t, "each replica commits", func() bool {
				return w.commits.Load() >= want || t.Failed()
			})
		}
		i := turn % len(workers)
		leave(workers[i])
		workers[i] = startWorker(b)
	}
	for _, w := range workers {
		leave(w)
	}
	paid := banktest.Scan[int64](t, banktest.A,
		`SELECT 10000100 - bal FROM acct WHERE id = 'alice'`)
	got := banktest.Scan[int64](t, banktest.B, `SELECT bal - 100 FROM acct WHERE id = 'bob'`)
	if paid != 10*commits || got != paid {
		t.Errorf("alice has paid %d and bob got %d in %d transfers of 10", paid, got, commits)
	}
}
