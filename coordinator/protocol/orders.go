package protocol

import (
	"cmp"
	"maps"
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// ResolveRecord is an operator's order to finish branches that recovery cannot resolve. It is
// durable before any message is sent. A second record, with OrderDone, marks the order as executed.
type ResolveRecord struct {
	ID       txn.ID
	Order    Order
	Branches []OrderedBranch
	// Principal names the operator, and Reason is in the operator's own words.
	Principal, Reason string
	// Wall is the wall clock in Unix nanoseconds, for operators only.
	Wall int64
	// Before is the state of the transaction, or zero if it was not in memory.
	Before txn.State
}

// OrderedBranch is a branch of an order, with the evidence that can later prove how the branch
// ended. Against means that the order contradicts the log.
type OrderedBranch struct {
	Branch   txn.BranchNo
	RM       RM
	Evidence txn.Evidence
	Against  bool
}

// Order is the action that an operator requests for a branch.
type Order uint8

// The orders.
const (
	// OrderDone means that the branch has ended and the order is complete.
	OrderDone Order = iota
	OrderCommit
	OrderRollback
)

// String is the order as operators write it.
func (o Order) String() string { return [...]string{"done", "commit", "roll back"}[o] }

func (o Order) act() Act {
	if o == OrderCommit {
		return ActCommit
	}
	return ActRollback
}

func (o Order) toLogSays() Says {
	if o == OrderCommit {
		return SaysOrderedCommit
	}
	return SaysOrderedRollback
}

// describe explains an order to operators.
func (r ResolveRecord) describe() string {
	return truncateReason(r.Principal + " has ordered to " + r.Order.String() + " the branch: " +
		r.Reason)
}

// describeDeviation returns the heuristic state and an explanation if a branch did not end as
// ordered. Otherwise the state is 0.
func (r ResolveRecord) describeDeviation(ended txn.BranchState) (how txn.BranchState, why string) {
	switch {
	case ended == txn.BranchCommitted && r.Order == OrderRollback:
		how, why = txn.BranchHeuristicCommit, "the branch had been committed before"
	case ended == txn.BranchRolledBack && r.Order == OrderCommit:
		how, why = txn.BranchHeuristicRollback, "the branch had been rolled back before"
	case ended == txn.BranchHeuristicHazard:
		how, why = ended, "the branch is gone, and nothing proves how it ended"
	}
	return how, why + "; " + r.describe()
}

// toHazardRecord returns the record that marks a branch's outcome as unproven after an order that
// contradicts the log. The outcome stays unproven until the resource responds, because an earlier
// COMMIT message may still arrive.
func (r ResolveRecord) toHazardRecord(b OrderedBranch) HeuristicRecord {
	return HeuristicRecord{ID: r.ID, Branch: b.Branch, RM: b.RM, What: txn.BranchHeuristicHazard,
		Wrote: 1 << (b.Branch - 1), Reason: r.describe()}
}

func (r ResolveRecord) apply(s *State) error {
	if r.Order > OrderRollback || len(r.Branches) == 0 {
		return contradictionError("order %d about %d branches of %s", r.Order, len(r.Branches),
			r.ID)
	}
	for i, a := range s.adopted {
		// The operator decides in place of the adopted log. Its resources may remember lost epochs,
		// and must not fence the order.
		if a.Log == r.ID.Log() {
			s.adopted[i] = a.withMaxFence()
		}
	}
	for _, b := range r.Branches {
		if err := s.checkBranch(r.ID, b.Branch, b.RM); err != nil {
			return err
		}
		key := orderKey{txn.NameOf(r.ID, b.Branch), b.RM}
		if r.Order == OrderDone {
			delete(s.orders, key)
			continue
		}
		if d := s.open[r.ID]; b.Against && d != nil && d.listsBranch(b.Branch, b.RM) {
			if err := r.toHazardRecord(b).apply(s); err != nil {
				return err
			}
		}
		one := r
		b.Against = false
		one.Branches = []OrderedBranch{b}
		s.orders[key] = one
	}
	return nil
}

func (d *Decided) listsBranch(no txn.BranchNo, rm RM) bool {
	return slices.ContainsFunc(d.Commit.Branches, func(b CommitBranch) bool {
		return b.Branch == no && b.RM == rm
	})
}

// orderKey identifies an ordered branch. By mistake, two resources may use the same branch name.
type orderKey struct {
	name txn.Name
	rm   RM
}

// findOrder returns the unexecuted order for a branch at a resource, or nil.
func (s *State) findOrder(id txn.ID, no txn.BranchNo, rm RM) *ResolveRecord {
	if o, ok := s.orders[orderKey{txn.NameOf(id, no), rm}]; ok {
		return &o
	}
	return nil
}

// hasOrders reports whether a resource has unexecuted orders.
func (s *State) hasOrders(rm RM) bool {
	for k := range s.orders {
		if k.rm == rm {
			return true
		}
	}
	return false
}

// ordersOf returns the unexecuted orders of one transaction.
func (s *State) ordersOf(id txn.ID) (all []ResolveRecord) {
	if len(s.orders) == 0 {
		return nil
	}
	for no := txn.BranchNo(1); no <= txn.MaxBranches; no++ {
		for i := range s.resources {
			if o := s.findOrder(id, no, RM(i+1)); o != nil {
				all = append(all, *o)
			}
		}
	}
	return all
}

// sortedOrders returns all unexecuted orders, with one branch each.
func (s *State) sortedOrders() []ResolveRecord {
	return slices.SortedFunc(maps.Values(s.orders), func(a, b ResolveRecord) int {
		return cmp.Or(compareIDs(a.ID, b.ID), cmp.Compare(a.Branches[0].Branch,
			b.Branches[0].Branch), cmp.Compare(a.Branches[0].RM, b.Branches[0].RM))
	})
}
