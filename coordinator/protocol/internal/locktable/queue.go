package locktable

import (
	"maps"
	"slices"
)

// reconnectGrace is how long a cancelled caller keeps its queue position, or a grant whose reply it
// missed. The caller may have lost its connection and may retry.
const reconnectGrace = Instant(5e9)

// waiter is an entry in the queue of a lock.
type waiter struct {
	Grant

	req      ReqID
	deadline Instant
	// since is when the waiter entered the queue. It is only displayed.
	since Instant
}

func (w waiter) isPresent() bool { return w.req != 0 }

// Cancel cancels a request. The waiter keeps its queue position briefly, but grants skip it.
func (t *Table) Cancel(req ReqID, name string) {
	t.dropDeferredReply(name, req)
	l := t.byName[name]
	if l == nil {
		return
	}
	l.holderCalls = slices.DeleteFunc(l.holderCalls, func(c holderCall) bool {
		return c.req == req
	})
	for i := range l.queue {
		if w := &l.queue[i]; w.req == req {
			w.req, w.deadline = 0, min(w.deadline, t.now+reconnectGrace)
		}
	}
	t.armTimer(l)
}

// Drain rejects waiting and new sessions, so they retry at the next coordinator. Running
// transactions may still acquire locks, which they may need in order to finish.
func (t *Table) Drain() {
	t.isDraining = true
	for _, name := range slices.Sorted(maps.Keys(t.byName)) {
		t.removeWaiters(t.byName[name], func(w waiter) bool {
			if w.ID.IsZero() {
				t.reply(Reply{Req: w.req, Err: shutdownError()})
			}
			return w.ID.IsZero()
		})
	}
}

// rejectWaiters removes the matching waiters of a lock, and replies to them with err.
func (t *Table) rejectWaiters(name string, matches func(Grant) bool, err error) {
	if l := t.byName[name]; l != nil {
		t.removeWaiters(l, func(w waiter) bool {
			if !matches(w.Grant) {
				return false
			}
			t.rejectAfterProof(w.req, err)
			return true
		})
	}
}

func (t *Table) removeWaiters(l *lock, shouldRemove func(waiter) bool) {
	before := len(l.queue)
	l.queue = slices.DeleteFunc(l.queue, func(w waiter) bool {
		if !shouldRemove(w) {
			return false
		}
		t.unlinkTransaction(w.Grant)
		return true
	})
	t.waiting -= before - len(l.queue)
	t.deleteIfUnused(l)
}

func (t *Table) deleteIfUnused(l *lock) {
	if !l.isHeld() && len(l.queue) == 0 {
		delete(t.byName, l.Name)
	}
}
