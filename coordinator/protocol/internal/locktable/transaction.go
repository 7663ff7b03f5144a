package locktable

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// HasLocks reports whether a transaction holds a lock, or waits for one.
func (t *Table) HasLocks(id txn.ID) bool { return len(t.byTransaction[id]) > 0 }

// EndWaits cancels all lock waits of a transaction with err. Held locks stay held.
func (t *Table) EndWaits(id txn.ID, err error) {
	for _, name := range slices.Clone(t.byTransaction[id]) {
		t.rejectWaiters(name, func(g Grant) bool { return g.ID == id }, err)
	}
}

// ReleaseAll releases the locks of a transaction whose branches have ended. Call EndWaits first.
func (t *Table) ReleaseAll(id txn.ID) {
	names := t.byTransaction[id]
	delete(t.byTransaction, id)
	for _, name := range names {
		t.unlock(t.byName[name], false)
	}
}

func (t *Table) linkTransaction(g Grant) {
	if !g.ID.IsZero() {
		t.byTransaction[g.ID] = append(t.byTransaction[g.ID], g.Name)
	}
}

func (t *Table) unlinkTransaction(g Grant) {
	names := t.byTransaction[g.ID]
	if i := slices.Index(names, g.Name); i >= 0 {
		t.byTransaction[g.ID] = slices.Delete(names, i, i+1)
	}
	if len(t.byTransaction[g.ID]) == 0 {
		delete(t.byTransaction, g.ID)
	}
}
