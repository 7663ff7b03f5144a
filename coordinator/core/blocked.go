package core

import (
	"cmp"
	"maps"
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// blockedBranches holds the prepared branches that a resource may not finish, each with its advice
// for operators. It is for display only. The machine tries a rollback once and then ends the
// transaction, so its results do not show which branches are still prepared.
type blockedBranches struct {
	// known has the branches of the last listing, and those in recent.
	known adviceByBranch
	// recent has the rollbacks that were refused since the last listing was requested. That listing
	// may be older than their PREPARE.
	recent adviceByBranch
}

type adviceByBranch map[txn.ID]map[txn.Name]string

func (a *adviceByBranch) add(name txn.Name, advice string) {
	if *a == nil {
		*a = adviceByBranch{}
	}
	if (*a)[name.ID()] == nil {
		(*a)[name.ID()] = map[txn.Name]string{}
	}
	(*a)[name.ID()][name] = advice
}

func (b *blockedBranches) addRefusedRollback(name txn.Name, advice string) {
	b.known.add(name, advice)
	b.recent.add(name, advice)
}

// forgetOlder drops the branches that a new listing must show if they are still prepared.
func (b *blockedBranches) forgetOlder() { b.known, b.recent = b.recent, nil }

// showBlocked updates a rolled-back transaction with its branches that are still prepared. It also
// adds branches that the result lacks, as after a restart.
func (c *Core) showBlocked(r *txn.Result) {
	if r.Outcome != txn.OutcomeRolledBack {
		return
	}
	branches := map[txn.Name]txn.BranchStatus{}
	for _, b := range r.Branches {
		if rq := c.byName[b.Resource]; b.NeedsOperator && rq != nil && rq.monitor.status.Up {
			b.NeedsOperator = false
		}
		branches[b.Name] = b
	}
	for _, mon := range c.monitors {
		for name, advice := range mon.blocked.known[r.ID] {
			branches[name] = txn.BranchStatus{Branch: name.Branch, Resource: mon.resource.Name,
				Name: name, State: txn.BranchPrepared, Attempts: branches[name].Attempts,
				LastError: advice, NeedsOperator: true}
		}
	}
	r.Branches = slices.SortedFunc(maps.Values(branches), func(a, b txn.BranchStatus) int {
		return cmp.Compare(a.Branch, b.Branch)
	})
}
