package core

import (
	"cmp"
	"maps"
	"slices"

	"github.com/gavel-tx/gavel/participant"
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
	// listed has the blocked branches of the last listing, even if another name can finish them.
	listed map[txn.Name]bool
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

// leaveToOtherNames returns the branches of a listing. Several resources may lead to one database
// with different roles. A branch then stays blocked only if all of them have listed it as blocked.
func (mon *monitor) leaveToOtherNames(l participant.Listing) []participant.Listed {
	mon.blocked.listed = map[txn.Name]bool{}
	branches := slices.Clone(l.Branches)
	for i, b := range branches {
		if b.Blocked == "" || b.Name.Log != mon.c.log.ID() {
			continue
		}
		mon.blocked.listed[b.Name] = true
		// Copies of a database have the same identity, but do not share a resolver lock.
		if l.Right != 0 && slices.ContainsFunc(mon.c.monitors, func(other *monitor) bool {
			return other.resolverLock == l.Right && other.status.Up &&
				other.queue.mode != txn.ResourcePaused && !other.blocked.listed[b.Name]
		}) {
			branches[i].Blocked = ""
		}
	}
	return branches
}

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
