package locktable

import (
	"cmp"
	"fmt"

	"github.com/gavel-tx/gavel/txn"
)

// Renew restarts the lease of a session. If Renew returns an error, no Reply follows.
func (t *Table) Renew(c Call) error {
	l, err := t.findHeldLock(c)
	switch {
	case err != nil:
		return err
	case l == nil:
		t.replyAfterUnlock(c.Name, c.Token, Reply{Req: c.Req, Err: lostError(c.Name)})
		return nil
	}
	return t.extendLease(l, c.Req, c.lease())
}

func (c Call) lease() Instant { return Instant(cmp.Or(c.TTL, txn.DefaultLockTTL)) }

// findHeldLock returns the lock that a session holds, or nil if the session has lost it. It returns
// an error if the call has the token of another holder.
func (t *Table) findHeldLock(c Call) (*lock, error) {
	switch l := t.byName[c.Name]; {
	case l == nil || !l.isHeld() || c.Token != 0 && c.Token != l.Token:
		return nil, nil
	case l.HasSameHolder(Grant{Session: c.Session, Principal: c.Principal}):
		return l, nil
	case c.Token == 0:
		return nil, nil
	default:
		return nil, txn.Refusef(txn.ReasonDenied, "name", "lock %q belongs to %s, and only its "+
			"holder may renew or release it", c.Name, l.describeHolderTo(c.Principal))
	}
}

// extendLease restarts a lease and replies to the holder. A lease longer than the recorded lease
// must be durable first; otherwise a restart would give the holder the shorter lease.
func (t *Table) extendLease(l *lock, req ReqID, ttl Instant) error {
	if len(l.holderCalls) >= t.cfg.MaxHolderCalls {
		return txn.Refusef(txn.ReasonOverloaded, "name",
			"%d calls of the holder wait for lock %q, and that is the limit", len(l.holderCalls),
			l.Name)
	}
	if l.leaseEnd != 0 {
		l.leaseEnd = t.now + ttl
		t.armTimer(l)
	}
	if ttl > l.TTL {
		l.TTL = ttl
		t.appendRecord(Record{Grant: l.Grant, Forced: true})
	}
	if !l.isDurable || l.durableTTL < ttl {
		l.holderCalls = append(l.holderCalls, holderCall{req, ttl})
		return nil
	}
	t.replyAfterProof(Reply{Req: req, Lock: t.describeLock(l)})
	return nil
}

// leaseLeft is capped at the recorded lease, because a restart would grant no more.
func (t *Table) leaseLeft(l *lock) Instant { return max(0, min(l.leaseEnd-t.now, l.durableTTL)) }

// Refresh replies with the current state of a lock, because the lease may have expired while the
// reply waited for proof of log ownership. If the grant has ended, the reply reports the loss once
// UNLOCK is durable.
func (t *Table) Refresh(req ReqID, granted txn.Lock) {
	if l := t.byName[granted.Name]; l != nil && l.Token == granted.Token {
		t.reply(Reply{Req: req, Lock: t.describeLock(l)})
		return
	}
	lost := Reply{Req: req, Err: lostError(granted.Name)}
	if !t.deferUntilUnlock(granted.Name, granted.Token, lost) {
		t.reply(lost)
	}
}

func lostError(name string) error {
	return &txn.Refusal{Reason: txn.ReasonLockLost, Field: "name",
		Message: fmt.Sprintf("lock %q is not held with this token any longer: it was released, or "+
			"its lease was not renewed in time", name),
		Effect: "another holder may have changed the data since"}
}
