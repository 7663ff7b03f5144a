package locktable

import (
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// Acquire requests a lock, or renews it for its holder. If the transaction may take no more locks,
// closed is the error that rejects the request. If Acquire returns an error, no Reply follows.
func (t *Table) Acquire(c Call, closed error) error {
	want := Grant{Name: c.Name, Session: c.Session, ID: c.ID, Label: c.Label,
		Principal: c.Principal}
	if c.ID.IsZero() {
		want.TTL = c.lease()
	}
	l := t.byName[c.Name]
	if l != nil && l.isHeld() && l.HasSameHolder(want) {
		return t.extendLease(l, c.Req, want.TTL)
	}
	if err := t.checkCapacity(want, l == nil); err != nil {
		return err
	}
	if closed != nil {
		return closed
	}
	if l == nil {
		l = &lock{Grant: Grant{Name: c.Name}}
		t.byName[c.Name] = l
	}
	w := waiter{want, c.Req, t.now + Instant(c.Wait), t.now}
	at := slices.IndexFunc(l.queue, func(w waiter) bool { return w.HasSameHolder(want) })
	switch {
	case at >= 0:
		t.rejectAfterProof(l.queue[at].req, txn.Refusef(txn.ReasonLockHeld, "name",
			"a later call of the same holder has taken the place of this one in the queue"))
		w.since = l.queue[at].since
		l.queue[at] = w
	case l.isHeld() && c.Wait == 0:
		t.rejectAfterProof(c.Req, t.heldError(l, want.Principal))
		return nil
	case len(l.queue) >= t.cfg.MaxQueue || t.waiting >= t.cfg.MaxWaiting:
		return txn.Refusef(txn.ReasonOverloaded, "name", "%d callers wait for lock %q, and %d "+
			"for all locks; at most %d and %d may", len(l.queue), l.Name, t.waiting,
			t.cfg.MaxQueue, t.cfg.MaxWaiting)
	default:
		l.queue = append(l.queue, w)
		t.waiting++
		t.linkTransaction(want)
	}
	t.grantNext(l)
	return nil
}

// checkCapacity returns an error if a new holder may neither acquire the lock nor wait for it.
func (t *Table) checkCapacity(want Grant, isNewLock bool) error {
	switch {
	case t.isLogFull:
		return logFullError()
	case want.ID.IsZero() && t.isDraining:
		return shutdownError()
	case isNewLock && len(t.byName) >= t.cfg.MaxLocks:
		return txn.Refusef(txn.ReasonOverloaded, "name", "%d locks are held, and %d is the limit",
			len(t.byName), t.cfg.MaxLocks)
	case isNewLock && want.Principal != "" &&
		t.heldByClient[want.Principal] >= t.cfg.MaxLocks-len(t.byName):
		// This rule keeps one client from taking all locks, and leaves room for new clients.
		return txn.Refusef(txn.ReasonOverloaded, "name", "client %q holds %d locks, and may not "+
			"hold more than are left for others", want.Principal, t.heldByClient[want.Principal])
	}
	return nil
}

// grantNext grants a free lock to the first waiter that was not cancelled.
func (t *Table) grantNext(l *lock) {
	if t.isLogFull && !l.isHeld() {
		t.removeWaiters(l, func(w waiter) bool {
			t.reply(Reply{Req: w.req, Err: logFullError()})
			return true
		})
	}
	if i := slices.IndexFunc(l.queue, waiter.isPresent); i >= 0 && !l.isHeld() {
		w := l.queue[i]
		l.queue = slices.Delete(l.queue, i, i+1)
		t.waiting--
		w.Token = t.nextToken()
		l.Grant, l.holderCalls = w.Grant, []holderCall{{w.req, w.TTL}}
		l.heldSince = t.now
		t.heldByClient[l.Principal]++
		t.appendRecord(Record{Grant: l.Grant, Forced: true})
	}
	t.deleteIfUnused(l)
	t.armTimer(l)
}

// nextToken follows the wall clock, so the token also exceeds earlier tokens of other logs.
func (t *Table) nextToken() uint64 {
	t.lastToken++
	if t.wallAtStart != 0 {
		t.lastToken = max(t.lastToken, uint64(t.wallAtStart+int64(t.now-t.started))/1000)
	}
	return t.lastToken
}

// onGrantDurable starts the lease, and answers the holder.
func (t *Table) onGrantDurable(g Grant) {
	l := t.byName[g.Name]
	if l == nil || l.Token != g.Token {
		return // The grant has already ended.
	}
	l.isDurable, l.durableTTL = true, g.TTL
	switch {
	case !g.ID.IsZero():
	case l.leaseEnd == 0 && len(l.holderCalls) == 0:
		l.leaseEnd = t.now + min(l.TTL, reconnectGrace)
	default:
		l.leaseEnd = max(l.leaseEnd, t.now+l.TTL)
	}
	l.holderCalls = slices.DeleteFunc(l.holderCalls, func(c holderCall) bool {
		isRecorded := c.ttl <= g.TTL
		if isRecorded {
			t.reply(Reply{Req: c.req, Lock: t.describeLock(l)})
		}
		return isRecorded
	})
	t.armTimer(l)
}

// heldError refuses a lock to a client, and names its holder.
func (t *Table) heldError(l *lock, client string) error {
	if !l.isHeld() {
		return txn.Refusef(txn.ReasonLockHeld, "name", "lock %q was not free in time", l.Name)
	}
	until := "whose lease begins now"
	if !l.ID.IsZero() {
		until = "until that has ended"
	} else if l.leaseEnd != 0 {
		until = fmt.Sprintf("whose lease ends in %v unless it is renewed",
			txn.Nanoseconds(int64(t.leaseLeft(l))).Round(1e6))
	}
	return txn.Refusef(txn.ReasonLockHeld, "name", "lock %q is held by %s, %s", l.Name,
		l.describeHolderTo(client), until)
}

func logFullError() error {
	return txn.Refusef(txn.ReasonLogFull, "",
		"the log is full, and its last space is for decisions")
}

func shutdownError() error {
	return txn.Refusef(txn.ReasonShutdown, "", "the coordinator is shutting down")
}
