package coordinator

import (
	"errors"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/core"
)

// spaceCheckInterval is the longest time that a call waits while the log rejects writes.
const spaceCheckInterval = 2 * time.Second

var errUnwritable = errors.New("the log is full and takes no writes; gavel doctor says what to do")

// Room reports whether the log has space for new transactions.
func (c *Coordinator) Room() bool { return c.log.Room() }

// Writable reports whether the log accepts writes. A log in etcd rejects them during a NOSPACE
// alarm. Commit then rolls back an undecided transaction, and a call whose record is waiting for
// space returns an error that wraps txn.ErrUnknown.
func (c *Coordinator) Writable() bool {
	l, ok := c.log.(core.Exhaustible)
	return !ok || l.Writable()
}

// nextSpaceCheck is nil for a log that is always writable.
func (c *Coordinator) nextSpaceCheck() <-chan time.Time {
	if _, ok := c.log.(core.Exhaustible); !ok {
		return nil
	}
	return time.After(spaceCheckInterval)
}
