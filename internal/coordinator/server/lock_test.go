package server_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/txn"
)

var (
	_ server.Locker = (*coordinator.Coordinator)(nil)
	_ server.Locker = (*remote.Client)(nil)
)

// TestLocksOverTheWire: two sessions, one lock. The second one waits while the coordinator is
// replaced, and gets the lock when the first one gives it back.
func TestLocksOverTheWire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := deploy(t)
		anna := txn.LockRequest{Name: "Bericht für 上海", Session: strings.Repeat("a", 16),
			Label: "host-1", TTL: time.Minute}
		bert := txn.LockRequest{Name: anna.Name, Session: strings.Repeat("b", 16)}
		held, err := d.client.AcquireLock(t.Context(), anna)
		if err != nil || held.Left != time.Minute || held.Label != "host-1" {
			t.Fatalf("%+v, %v", held, err)
		}
		_, err = d.client.AcquireLock(t.Context(), bert)
		if txn.ReasonOf(err) != txn.ReasonLockHeld || !strings.Contains(err.Error(), "host-1") {
			t.Errorf("%v does not name the holder", err)
		}
		bert.Wait = 10 * time.Minute
		got := make(chan txn.Lock, 1)
		go func() {
			l, err := d.client.AcquireLock(t.Context(), bert)
			if err != nil {
				t.Error(err)
			}
			got <- l
		}()
		synctest.Wait()
		if all, err := d.client.Locks(t.Context(), "Ber", "", 10); err != nil || len(all) != 1 ||
			all[0].Waiting != 1 || all[0].Token != held.Token {
			t.Errorf("%+v, %v", all, err)
		}
		d.stop()
		d.start()
		anna.Token = held.Token
		if again, err := d.client.RenewLock(t.Context(), anna); err != nil || again.Token !=
			held.Token {
			t.Errorf("renewed as %+v, %v", again, err)
		}
		time.Sleep(10 * time.Second)
		if err := d.client.ReleaseLock(t.Context(), anna); err != nil {
			t.Error(err)
		}
		if next := <-got; next.Token <= held.Token {
			t.Errorf("%+v follows %+v", next, held)
		}
		_, err = d.client.RenewLock(t.Context(), anna)
		if txn.ReasonOf(err) != txn.ReasonLockLost {
			t.Errorf("renewed after the release: %v", err)
		}
	})
}
