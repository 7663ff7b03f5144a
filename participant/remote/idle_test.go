package remote

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

type sessionHolder struct{ hasSession atomic.Bool }

func (h *sessionHolder) Release(txn.LogID) { h.hasSession.Store(false) }

func TestSessionOfASlowLastCallIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var holder sessionHolder
		idle := idleLogs{resource: &holder, after: 10 * time.Second,
			timers: map[txn.LogID]*time.Timer{}}
		defer idle.close()
		idle.resetTimer(1)
		<-time.After(15 * time.Second)
		holder.hasSession.Store(true)
		<-time.After(10 * time.Second)
		if holder.hasSession.Load() {
			t.Error("the session is still open")
		}
	})
}
