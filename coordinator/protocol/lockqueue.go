package protocol

import (
	"container/heap"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/txn"
)

// lockedBy notes that a transaction holds a lock or waits for it.
func (m *Machine) lockedBy(r LockRecord) {
	if !r.ID.IsZero() {
		m.locks.of[r.ID] = append(m.locks.of[r.ID], r.Name)
	}
}

func (m *Machine) unlockedBy(r LockRecord) {
	names := m.locks.of[r.ID]
	if i := slices.Index(names, r.Name); i >= 0 {
		m.locks.of[r.ID] = slices.Delete(names, i, i+1)
	}
	if len(m.locks.of[r.ID]) == 0 {
		delete(m.locks.of, r.ID)
	}
}

// endLockWaits ends the waits of a transaction that takes no more locks: its client has asked for
// the commit, or it is rolled back.
func (m *Machine) endLockWaits(t *transaction) {
	for _, name := range slices.Clone(m.locks.of[t.id]) {
		if l := m.locks.byName[name]; l.ID != t.id {
			req := m.unqueue(name, LockRecord{ID: t.id, Principal: t.principal})
			m.turnAway(req, noMoreLocks(t))
		}
	}
}

func noMoreLocks(t *transaction) error {
	return txn.Refusef(txn.ReasonClosed, "transaction_id",
		"%s is being committed or rolled back, and takes no more locks", t.id)
}

// unlockAll ends the locks of a transaction whose branches have ended.
func (m *Machine) unlockAll(t *transaction) {
	names := m.locks.of[t.id]
	delete(m.locks.of, t.id)
	for _, name := range names {
		m.unlock(m.locks.byName[name], false)
	}
}

// unqueue takes a holder out of a queue, and returns its caller.
func (m *Machine) unqueue(name string, who LockRecord) (req ReqID) {
	l := m.locks.byName[name]
	if l == nil {
		return 0
	}
	m.leaveQueue(l, func(w lockWaiter) bool {
		if !w.sameHolder(who) {
			return false
		}
		req = w.req
		return true
	})
	return req
}

// leaveQueue drops places in the queue of a lock.
func (m *Machine) leaveQueue(l *lock, left func(lockWaiter) bool) {
	before := len(l.queue)
	l.queue = slices.DeleteFunc(l.queue, func(w lockWaiter) bool {
		gone := left(w)
		if gone {
			m.unlockedBy(w.LockRecord)
		}
		return gone
	})
	m.locks.waiting -= before - len(l.queue)
	if l.Token == 0 && len(l.queue) == 0 {
		delete(m.locks.byName, l.Name)
	}
}

// leaveLock is that the caller of a LockCall has gone away. Its place in the queue stays for a
// moment, and is passed over.
func (m *Machine) leaveLock(e LockCall) {
	m.leaveEndings(e)
	l := m.locks.byName[e.Request.Name]
	if l == nil {
		return
	}
	l.callers = slices.DeleteFunc(l.callers, func(c lockCaller) bool { return c.req == e.Req })
	for i := range l.queue {
		if w := &l.queue[i]; w.req == e.Req {
			w.req, w.until = 0, min(w.until, m.now+absence)
		}
	}
	m.armLock(l)
}

// drainLocks sends those who wait to the coordinator that will follow. Transactions that run may
// still need their locks to end.
func (m *Machine) drainLocks() {
	for _, name := range slices.Sorted(maps.Keys(m.locks.byName)) {
		m.leaveQueue(m.locks.byName[name], func(w lockWaiter) bool {
			if !w.ID.IsZero() {
				return false
			}
			m.refuse(w.req, txn.Refusef(txn.ReasonShutdown, "", "the coordinator is shutting down"))
			return true
		})
	}
}

// tickLocks ends the leases and the waits whose time is up.
func (m *Machine) tickLocks() {
	for t := &m.locks.timers; len(*t) > 0 && (*t)[0].at <= m.now; {
		e := heap.Pop(t).(lockTimer)
		l := m.locks.byName[e.name]
		if l == nil || l.timer != e.at {
			continue
		}
		l.timer = 0
		m.leaveQueue(l, func(w lockWaiter) bool {
			if m.now < w.until {
				return false
			}
			m.turnAway(w.req, m.heldBy(l, w.Principal))
			return true
		})
		if l.until != 0 && m.now >= l.until {
			m.unlock(l, false)
		} else if l.Token != 0 || len(l.queue) > 0 {
			m.armLock(l)
		}
	}
}

// heldBy refuses a lock to a client, and names its holder.
func (m *Machine) heldBy(l *lock, client string) error {
	if l.Token == 0 {
		return txn.Refusef(txn.ReasonLockHeld, "name", "lock %q was not free in time", l.Name)
	}
	until := "whose lease begins now"
	if !l.ID.IsZero() {
		until = "until that has ended"
	} else if l.until != 0 {
		until = fmt.Sprintf("whose lease ends in %v unless it is renewed",
			txn.Nanoseconds(int64(m.leaseOf(l))).Round(1e6))
	}
	return txn.Refusef(txn.ReasonLockHeld, "name", "lock %q is held by %s, %s", l.Name,
		l.holderFor(client), until)
}

// holderFor describes the holder to a client. Where clients are separated, none learns the labels
// and ids of another one.
func (l *lock) holderFor(client string) string {
	if client != "" && client != l.Principal {
		return "another client"
	}
	return l.Holder()
}

// Holder describes who holds a lock, in words.
func (r LockRecord) Holder() string {
	who := "a session"
	switch {
	case !r.ID.IsZero() && r.Label != "":
		who = fmt.Sprintf("transaction %s (%q)", r.ID, r.Label)
	case !r.ID.IsZero():
		who = "transaction " + r.ID.String()
	case r.Label != "":
		who = fmt.Sprintf("session %q", r.Label)
	}
	if r.Principal != "" {
		who += fmt.Sprintf(" of client %q", r.Principal)
	}
	return who
}

// turnAway refuses a caller by what only the owner of the log knows.
func (m *Machine) turnAway(req ReqID, err error) {
	if req != 0 {
		m.prove(Reply{Req: req, Err: err})
	}
}

// prove gives a reply that no record proves. With a shared log it waits until this machine has
// proven that it still owns the log.
func (m *Machine) prove(r Reply) {
	if m.cfg.Shared {
		m.unproven = append(m.unproven, r)
		return
	}
	m.reply(r)
}

// refreshed is a reply about a lock as it is now: the proof for an earlier one may have taken
// longer than the lease. If the UNLOCK is not durable yet, the reply waits for it, and the result
// has no Req.
func (m *Machine) refreshed(r Reply) Reply {
	if l := m.locks.byName[r.Lock.Name]; l != nil && l.Token == r.Lock.Token {
		r.Lock = m.shownLock(l)
		return r
	}
	gone := Reply{Req: r.Req, Err: lost(r.Lock.Name)}
	if m.awaitsUnlock(r.Lock.Name, r.Lock.Token, gone) {
		return Reply{}
	}
	return gone
}

// leaseOf is what remains of the lease of a lock, or zero: at most the lease on record, which is
// what a restart would give.
func (m *Machine) leaseOf(l *lock) Instant {
	return max(0, min(l.until-m.now, m.state.locks[l.Name].TTL))
}

// shownLock is a lock as callers see it. It shares nothing with l.
func (m *Machine) shownLock(l *lock) *txn.Lock {
	waiting := 0
	for _, w := range l.queue {
		if w.req != 0 {
			waiting++
		}
	}
	return &txn.Lock{Name: l.Name, Token: l.Token, Left: txn.Nanoseconds(int64(m.leaseOf(l))),
		ID: l.ID, Label: l.Label, Principal: l.Principal, Waiting: waiting, Log: m.state.Log}
}

// Locks lists up to limit locks that are held, by name, of those that show selects. After is the
// name before the first.
func (m *Machine) Locks(
	prefix, after string, limit int, show func(principal string) bool,
) []txn.Lock {
	var names []string
	for name, l := range m.locks.byName {
		if name > after && strings.HasPrefix(name, prefix) && show(l.Principal) &&
			m.state.locks[name].Token == l.Token && l.Token != 0 {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	all := make([]txn.Lock, 0, min(limit, len(names)))
	for _, name := range names[:min(limit, len(names))] {
		all = append(all, *m.shownLock(m.locks.byName[name]))
	}
	return all
}

// CountLocks returns how many locks are held, and how many callers wait for one.
func (m *Machine) CountLocks() (held, waiting int) {
	return len(m.state.locks), m.locks.waiting
}

// lockTimers orders the locks that a Tick must look at. An entry is a hint, as in timers.
type lockTimers []lockTimer

type lockTimer struct {
	at   Instant
	name string
}

func (h lockTimers) Len() int           { return len(h) }
func (h lockTimers) Less(i, j int) bool { return h[i].at < h[j].at }
func (h lockTimers) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *lockTimers) Push(x any)        { *h = append(*h, x.(lockTimer)) }
func (h *lockTimers) Pop() any {
	old := *h
	x := old[len(old)-1]
	*h = old[:len(old)-1]
	return x
}

// armLock makes sure that a Tick looks at l when its lease, or a wait for it, is up.
func (m *Machine) armLock(l *lock) {
	next := l.until
	for _, w := range l.queue {
		if next == 0 || w.until < next {
			next = w.until
		}
	}
	if next == 0 || l.timer != 0 && l.timer <= next {
		return
	}
	l.timer = next
	t := &m.locks.timers
	heap.Push(t, lockTimer{next, l.Name})
	if len(*t) > 2*len(m.locks.byName)+1024 {
		*t = slices.DeleteFunc(*t, func(e lockTimer) bool {
			l := m.locks.byName[e.name]
			return l == nil || l.timer != e.at
		})
		heap.Init(t)
	}
}
