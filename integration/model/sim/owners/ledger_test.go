package owners

import (
	"errors"
	"fmt"
	"sync"

	"github.com/gavel-tx/gavel/txn"
)

// ledger is what the clients know, all together.
type ledger struct {
	mu  sync.Mutex
	all []*entry
	ids map[txn.ID]*entry
}

// entry is one transaction that a client has begun.
type entry struct {
	id       txn.ID
	branches []txn.Enlisted
	key      string
	// told is the first final answer that anybody got about it.
	told txn.Outcome
}

// begun enters a transaction, unless it is that of an earlier call with the same key.
func (w *world) begun(x txn.Begun, key string) *entry {
	b := &w.ledger
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.ids[x.ID]
	switch {
	case e == nil:
		e = &entry{id: x.ID, branches: x.Branches, key: key}
		b.ids[x.ID] = e
		b.all = append(b.all, e)
	case x.Existing == nil || e.key != key:
		w.fail("the id %d is given out twice", x.ID.Seq())
	}
	return e
}

// committed reports whether somebody was told that a transaction is committed.
func (b *ledger) committed(e *entry) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return e.told == txn.OutcomeCommitted
}

// once wants at most one transaction of each key to be committed in a log.
func (w *world) once() {
	done := map[string]*entry{}
	for _, e := range w.ledger.all {
		if e.key == "" || e.told != txn.OutcomeCommitted {
			continue
		}
		key := e.id.Log().String() + e.key
		if before := done[key]; before != nil {
			w.fail("%d and %d are committed, and have one key", before.id.Seq(), e.id.Seq())
		}
		done[key] = e
	}
}

// any is one of the newest transactions.
func (b *ledger) any(d dice) *entry {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.all) == 0 {
		return nil
	}
	return b.all[len(b.all)-1-d.IntN(min(len(b.all), 6))]
}

// told takes an answer about a transaction, and reports whether it is final. Two that contradict
// each other break the promise, whichever process has given them; but of what a restored etcd has
// lost, its log cannot say the truth.
func (w *world) told(e *entry, r txn.Result, err error) (final bool) {
	if w.copy.isUnknownToLog(e, r, err) {
		return true
	}
	o := r.Outcome
	if refusal, ok := errors.AsType[*txn.Refusal](err); ok {
		switch refusal.Reason {
		case txn.ReasonRolledBack:
			o = txn.OutcomeRolledBack
		case txn.ReasonAlreadyDecided:
			o = txn.OutcomeCommitted
		case txn.ReasonNotFound, txn.ReasonRegression, txn.ReasonForeign:
			if !w.setBack() {
				w.fail("%d was begun, and is refused: %v", e.id.Seq(), err)
			}
			return true
		default:
			return false
		}
	} else if err != nil || o == txn.OutcomeUnknown {
		return false
	}
	w.ledger.mu.Lock()
	before := e.told
	if before == txn.OutcomeUnknown {
		e.told = o
	}
	w.ledger.mu.Unlock()
	if before == txn.OutcomeUnknown {
		w.say("%d is told %s", e.id.Seq(), o)
	} else if before != o && !w.setBack() {
		w.fail("%d was told %s, and now %s", e.id.Seq(), before, o)
	}
	return true
}

// check holds what was told of a transaction against what has happened to its branches.
func (w *world) check(e *entry, r txn.Result, err error) {
	if !w.told(e, r, err) {
		w.fail("nobody can say how %d ended: %v, %v", e.id.Seq(), r.Outcome, err)
		return
	}
	var ends [2]int
	how := ""
	for _, x := range e.branches {
		s := w.bank(x.Resource).state(x.Name)
		how += fmt.Sprint(" ", x.Resource, " ", s)
		if s == txn.StandingCommitted {
			ends[0]++
		} else {
			ends[1]++
		}
	}
	switch {
	case e.told == txn.OutcomeCommitted && ends[1] == 0:
		w.count(committed)
	case e.told == txn.OutcomeRolledBack && ends[0] == 0:
		w.count(rolledBack)
	default:
		w.fail("%d is told %s, and its branches are:%s", e.id.Seq(), e.told, how)
	}
}
