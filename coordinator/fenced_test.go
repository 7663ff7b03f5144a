package coordinator

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// TestFencedCommitIsUnknown: a resource fences the coordinator while COMMIT is on its way. The log
// has it, so the client must not receive "nothing was changed".
func TestFencedCommitIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		held, holding := make(chan struct{}), atomic.Bool{}
		var fenced atomic.Bool
		c := w.open(func(cfg *Config) {
			cfg.FS = vfs.Hooked(w.disk, func(call vfs.Call) error {
				if holding.Load() && call.Op == vfs.OpDatasync {
					<-held
				}
				return nil
			})
			cfg.Resources[1].Manager = &stumbling{fakeDB: w.dbs["b"],
				list: func(l participant.Listing) (participant.Listing, error) {
					if fenced.Load() {
						return l, fmt.Errorf("epoch 2 after 3: %w", participant.ErrFenced)
					}
					return l, nil
				}}
		})
		time.Sleep(time.Second)
		holding.Store(true)
		id, votes := w.begun(c)
		done := make(chan error, 1)
		go func() {
			_, err := c.Commit(t.Context(), txn.CommitRequest{ID: id, Votes: votes})
			done <- err
		}()
		synctest.Wait()
		fenced.Store(true)
		sent := wire.Status(<-done)
		close(held)
		c.Close()
		state, _, err := ReadState(w.disk, logDir)
		if err != nil {
			t.Fatal(err)
		}
		if got := wire.TransactionError(sent); !errors.Is(got, txn.ErrUnknown) {
			t.Errorf("the client receives %v; the log has it: %v", sent, state.Committed(id))
		}
	})
}
