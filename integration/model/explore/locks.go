package explore

import (
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// Locker is a session or a transaction that wants the one named lock of a world.
type Locker struct {
	// Calls are made in this order, each when the one before is answered or lost. It may stop at
	// any moment. The list is also the bound: each grant has a new token, so states never repeat.
	Calls []LockCall
	// Transaction is the holder, by its place among the Transactions from 1. Zero means a session.
	Transaction int
}

// LockCall is a request of a Locker.
type LockCall uint8

// The requests. Those about a grant name the last token that the Locker has received, if any.
const (
	// TryLock asks for the lock without a wait, and AwaitLock with one that outlasts a lease.
	TryLock LockCall = iota
	AwaitLock
	// RenewLock asks for the same lease again, and ExtendLock for one that is twice as long.
	RenewLock
	ExtendLock
	ReleaseLock
)

const (
	lockName = "job"
	lockTTL  = 4 * time.Second
	lockWait = 6 * time.Second
)

// locker is what a Locker knows. Its times are durations, because each epoch has a separate clock.
type locker struct {
	calls     int
	isWaiting bool
	token     uint64
	// lease is what remains of a session's lease. As in the SDK, it counts from the request.
	lease time.Duration
	// waited is the age of the call that waits, and minToken the lowest token that may answer it.
	waited   time.Duration
	minToken uint64
}

// lockChoices are the requests of lockers, which a deposed owner may receive too.
func (w *world) lockChoices(all []choice) []choice {
	for i, l := range w.lockers {
		spec := w.sc.Lockers[i]
		hasHolder := spec.Transaction == 0 || w.entryOfLocker(i) != nil
		all = some(all, hasHolder && !l.isWaiting && l.calls < len(spec.Calls), doLockCall, i, 0)
	}
	return all
}

// entryOfLocker is nil for a session, and for a transaction that has not begun.
func (w *world) entryOfLocker(i int) *entry {
	if n := w.sc.Lockers[i].Transaction; n != 0 {
		return w.entryOf(n - 1)
	}
	return nil
}

func (w *world) sendLockCall(i int) {
	l := &w.lockers[i]
	c := protocol.LockCall{Req: w.newReq(), Request: txn.LockRequest{Name: lockName}}
	if e := w.entryOfLocker(i); e != nil {
		c.Request.ID = e.id
	} else {
		c.Request.Session, c.Request.TTL = fmt.Sprintf("session-%08d", i+1), lockTTL
	}
	switch w.sc.Lockers[i].Calls[l.calls] {
	case AwaitLock:
		c.Request.Wait = lockWait
	case RenewLock:
		c.Act, c.Request.Token = protocol.LockRenew, l.token
	case ExtendLock:
		c.Act, c.Request.Token, c.Request.TTL = protocol.LockRenew, l.token, 2*lockTTL
	case ReleaseLock:
		c.Act, c.Request.Token, c.Request.TTL = protocol.LockRelease, l.token, 0
	}
	// The call may take effect without an answer: a release ends the lease, a renewal may cut it.
	l.lease = min(l.lease, c.Request.TTL)
	l.calls++
	l.isWaiting, l.minToken = true, w.grants.minToken
	w.ask(i, c.Req, c)
	if l.isWaiting && w.deposed {
		w.sights.add("lock call waits at a deposed owner")
	}
}

func (l *locker) endCall() { l.isWaiting, l.waited, l.minToken = false, 0, 0 }

func (w *world) onLockReply(i int, c protocol.LockCall, rep protocol.Reply) {
	l := &w.lockers[i]
	switch {
	case rep.Lock != nil:
		w.recordGrantSights(i, c, rep.Lock.Token)
		l.token, l.lease = rep.Lock.Token, max(0, rep.Lock.Left-l.waited)
		w.checkGrant(i)
	case rep.Err == nil:
		w.sights.add("lock is released")
		w.grants.markEnded(c.Request.Token)
	case txn.ReasonOf(rep.Err) == txn.ReasonLockLost:
		w.grants.markEnded(c.Request.Token)
	case txn.ReasonOf(rep.Err) == txn.ReasonLockHeld && l.waited >= lockWait:
		w.sights.add("wait for a lock times out")
	}
	l.endCall()
}

func (w *world) recordGrantSights(i int, c protocol.LockCall, token uint64) {
	what := "lock is granted"
	switch last := w.grants.last(); {
	case c.Act == protocol.LockRenew:
		what = "lease is renewed"
	case last.token == 0 || last.token >= token:
	case w.sc.Lockers[last.locker].Transaction != 0:
		what = "lock passes from a transaction"
	case w.sc.Lockers[i].Transaction != 0:
		what = "lock passes to a transaction"
	default:
		what = "lock passes on"
	}
	switch {
	case w.deposed:
		w.sights.add(what, " at a deposed owner")
	case w.epoch > 1:
		w.sights.add(what, " in a later epoch")
	default:
		w.sights.add(what)
	}
}

// ageLeases lets time pass for the lockers. Their clocks follow that of the log's owner, which is
// the worst case: no coordinator's clock may be faster than theirs.
func (w *world) ageLeases(by time.Duration) {
	if w.sc.Flaw == ClockRunsFast {
		by /= 2
	}
	for i := range w.lockers {
		l := &w.lockers[i]
		if l.lease > 0 && l.lease <= by {
			w.sights.add("lease expires")
		}
		l.lease = max(0, l.lease-by)
		if l.isWaiting {
			l.waited += by
		}
	}
}
