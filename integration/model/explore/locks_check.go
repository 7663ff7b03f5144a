package explore

import (
	"cmp"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// The checkers of named locks. They use the answers that callers have received, the callers' clocks
// and the resources, and not the machine's table.
const (
	// OneHolder: while the lease of a session runs, no other caller has received the lock since.
	OneHolder Checker = "one holder"
	// RisingTokens: a token has one holder. No call is answered with a grant that had ended, or had
	// been followed by another, before the call was sent.
	RisingTokens Checker = "rising tokens"
	// TransactionLock: once the lock of a transaction has passed on, none of its branches commits,
	// and none is prepared that the transaction's coordinator has yet to finish. A later epoch
	// knows no branches of a transaction without a record, and does not wait for their rollback.
	TransactionLock Checker = "transaction lock"
)

// grantHistory has the grants that callers have received, over all epochs.
type grantHistory struct {
	// byToken ascends.
	byToken []grant
	// minToken is the lowest token whose grant may still last, by the answers so far.
	minToken uint64
}

type grant struct {
	token  uint64
	locker int
}

// last is the grant with the highest token, or zero.
func (h *grantHistory) last() grant {
	if len(h.byToken) == 0 {
		return grant{}
	}
	return h.byToken[len(h.byToken)-1]
}

// add returns the first grant with the token of g.
func (h *grantHistory) add(g grant) grant {
	at, isKnown := slices.BinarySearchFunc(h.byToken, g, func(a, b grant) int {
		return cmp.Compare(a.token, b.token)
	})
	if !isKnown {
		h.byToken = slices.Insert(h.byToken, at, g)
	}
	h.minToken = max(h.minToken, g.token)
	return h.byToken[at]
}

// markEnded takes the answer that a grant is released or lost. A token of zero names no grant.
func (h *grantHistory) markEnded(token uint64) {
	if token != 0 {
		h.minToken = max(h.minToken, token+1)
	}
}

// checkGrant takes the token and the lease that a locker has just received. A deposed owner may
// answer late, after a newer grant: that is right if the call is older, and its lease is used up.
func (w *world) checkGrant(i int) {
	l := &w.lockers[i]
	if !w.hasDurableGrant(l.token) {
		w.fail(LogBeforeSend, "token %d is granted without a durable record", l.token)
	}
	for j, other := range w.lockers {
		if j == i || other.token == 0 {
			continue
		}
		if other.lease > 0 && other.token <= l.token || l.lease > 0 && l.token <= other.token {
			w.fail(OneHolder, "lockers %d and %d hold the lock at once", j+1, i+1)
		}
		if e := w.entryOfLocker(j); e != nil && other.token <= l.token {
			w.checkBranchesEnded(e)
		}
	}
	if first := w.grants.add(grant{l.token, i}); first.locker != i {
		w.fail(RisingTokens, "token %d is granted to two holders", l.token)
	}
	if l.token < l.minToken {
		w.fail(RisingTokens, "token %d is granted after its end", l.token)
	}
}

func (w *world) hasDurableGrant(token uint64) bool {
	return slices.ContainsFunc(w.log, func(s stored) bool {
		if s.kind != record.TypeLock {
			return false
		}
		r, err := record.Decode(txlog.Record{Type: s.kind, Data: []byte(s.body)})
		lock, ok := r.(protocol.LockRecord)
		return err == nil && ok && lock.Token == token
	})
}

// checkBranchesEnded takes a transaction whose lock passes on.
func (w *world) checkBranchesEnded(e *entry) {
	for b, t := range e.branches {
		n := txn.NameOf(e.id, txn.BranchNo(b+1))
		isBeingFinished := e.epoch == w.epoch && slices.ContainsFunc(w.calls, func(c call) bool {
			return c.msg.Name == n && c.epoch == e.epoch && !c.stale && !c.done
		})
		if w.resources[t.resource].isPrepared(n) && (e.committed || e.marked || isBeingFinished) {
			w.fail(TransactionLock, "the lock of %d passes on, and %s is prepared", e.id.Seq(),
				describeName(n))
		}
	}
}

// checkCommitUnderLock takes a branch that commits now.
func (w *world) checkCommitUnderLock(n txn.Name) {
	for i, l := range w.lockers {
		if e := w.entryOfLocker(i); e == nil || e.id != n.ID() || l.token == 0 {
			continue
		}
		if w.grants.last() != (grant{l.token, i}) {
			w.fail(TransactionLock, "%s commits after its lock has passed on", describeName(n))
		}
		w.sights.add("commit under a lock")
	}
}

// isLockInUse reports whether the log has a holder, or the machine a place in the queue.
func (w *world) isLockInUse() bool {
	held, waiting := w.m.CountLocks()
	return held+waiting > 0
}
