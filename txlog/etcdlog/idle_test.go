package etcdlog_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/txlog"
)

// TestToolsLeaveTheLogToItsOwner while that one works, or if another process comes in between.
func TestToolsLeaveTheLogToItsOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := createLog(t)
		locked := func(err error) bool {
			l, ok := errors.AsType[*txlog.LockedError](err)
			return ok && l.Host == "here"
		}
		free, err := b.store().Idle(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		log := b.open()
		if _, err := b.store().Idle(t.Context()); !locked(err) {
			t.Errorf("the owner works: %v", err)
		}
		if _, err := free.Open(t.Context(), txlog.Events{}); !locked(err) {
			t.Errorf("another process has taken the log since: %v", err)
		}
		b.put(log, "one")
		b.Crash()
		time.Sleep(time.Minute)
		if _, err := b.store().Idle(t.Context()); err != nil {
			t.Errorf("the owner has crashed: %v", err)
		}
	})
}
