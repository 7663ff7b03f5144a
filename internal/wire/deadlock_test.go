package wire

import (
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

func TestCycleOfOneWaitNeedsEnding(t *testing.T) {
	t.Parallel()
	running := txn.LockWait{ID: txn.NewID(7, 1), Resource: "stock"}
	ending := running
	ending.Ending = true
	for _, c := range []struct {
		waits   []txn.LockWait
		isValid bool
	}{
		{nil, false},
		{[]txn.LockWait{running}, false},
		{[]txn.LockWait{ending}, true},
		{[]txn.LockWait{running, running}, true},
	} {
		_, err := DecodeDeadlock(EncodeDeadlock(&txn.Deadlock{Waits: c.waits}))
		if (err == nil) != c.isValid {
			t.Errorf("%+v: error %v", c.waits, err)
		}
	}
}
