package explore

import (
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

const sightGrant = "the commit is granted"

// grantScenarios are worlds in which the client names its delegate, at b, when it commits.
func grantScenarios() []Scenario {
	ab, aQuiet := withDelegate(), append(resources("a", quietly), resources("b", marks)...)
	bQuiet := append(resources("a", proves), resources("b", marksQuietly)...)
	attached, point := granted("a", "b"), readOfBoth(Read{RestorePoint: true})
	attached[0].Attached = "a"
	all := []Scenario{
		{Name: "a crash", Resources: ab, Bounds: Bounds{Crashes: 1}},
		{Name: "a crash and a repeated request", Large: true, Resources: ab,
			Bounds: Bounds{Crashes: 1, Repeats: 1, Losses: 1}},
		{Name: "a refusal and a rollback", Resources: ab, Bounds: Bounds{Noes: 1, Rollbacks: 1}},
		{Name: "a late marker", Resources: aQuiet, Bounds: Bounds{Losses: 1, Ticks: 1, Repeats: 1}},
		{Name: "a caller that goes away", Resources: ab,
			Bounds: Bounds{Cancels: 1, Repeats: 1, Enlists: 1}},
		{Name: "a client that seems dead", Resources: ab, Abandoned: true,
			Bounds: Bounds{Rollbacks: 1}},
		{Name: "the coordinator collects a vote", Resources: ab, Bounds: Bounds{Noes: 1, Ticks: 1},
			Transactions: leaving("a", granted("a", "b"))},
		{Name: "parts", Resources: ab, Transactions: calling(granted("b"), "a"),
			Bounds: Bounds{Retries: 1}},
		{Name: "a lone branch with a key", Resources: ab, Transactions: keyed("k", granted("b")),
			Bounds: Bounds{Crashes: 1}},
		{Name: "a reader", Resources: ab, Transactions: reading("a", granted("a", "b")),
			Bounds: Bounds{Crashes: 1}},
		{Name: "an attached branch", Resources: ab, Transactions: attached,
			Bounds: Bounds{Rollbacks: 1}},
		{Name: "a read with a hold", Resources: ab, Reads: readOfBoth(Read{Hold: true}),
			MustSee: []string{sightHeldGrant}},
		{Name: "a barrier", Resources: ab, MustSee: []string{"lookup finds a marker"},
			Transactions: withObserver(StartsEarly, granted("a", "b"))},
		{Name: "a read", Resources: ab, Reads: readOfBoth(Read{Retries: 1}),
			MustSee: []string{"read shows a commit", "check waits for a transaction",
				"snapshot is stale"}},
		{Name: "a strict read", Resources: ab, Reads: readOfBoth(Read{Strict: true}),
			Bounds: Bounds{Noes: 1}, MustSee: []string{"read shows an acknowledged commit"}},
		{Name: "a restore point", Resources: ab, Reads: point,
			MustSee: []string{sightHeldGrant, "read shows a commit"}},
		{Name: "a barrier and a lost answer", Resources: aQuiet, Bounds: Bounds{Losses: 1},
			Transactions: withObserver(StartsEarly, granted("a", "b")),
			MustSee:      []string{"barrier waits for the client of a delegate", sightShown}},
		{Name: "a read and a crash", Large: true, Resources: ab, Reads: readOfBoth(Read{}),
			Bounds: Bounds{Crashes: 1}, MustSee: []string{"read is accepted by a later epoch"}},
		{Name: "a restore point and a crash", Large: true, Resources: ab, Reads: point,
			Bounds: Bounds{Crashes: 1}, MustSee: []string{"read is accepted by a later epoch"}},
		{Name: "a barrier and a crash", Large: true, Resources: ab, Bounds: Bounds{Crashes: 1},
			Transactions: withObserver(StartsAfterCrash, granted("a", "b")),
			MustSee:      []string{"barrier shows a commit of an earlier epoch"}},
		{Name: "a barrier and a failover", Large: true, Resources: bQuiet, ListAlways: true,
			Machine: protocol.Config{Grace: second}, MustSee: []string{sightRepeated},
			Bounds:       Bounds{Failovers: 1, LostOps: 1, Sweeps: 1},
			Transactions: withObserver(StartsWithCall, granted("a", "b"))},
		{Name: "sweeps and a deadline", Large: true, Resources: bQuiet,
			Bounds: Bounds{Ticks: 2, Sweeps: 2}},
		{Name: "failover of the delegate", Large: true, Resources: aQuiet,
			Bounds: Bounds{Failovers: 1, LostOps: 1, Crashes: 1}},
		{Name: "failover of another", Large: true, Resources: bQuiet,
			Bounds: Bounds{Failovers: 1, LostOps: 1}},
		{Name: "a deposed owner", Large: true, Resources: ab,
			Bounds: Bounds{Depositions: 1, Lingers: 3}},
	}
	for i := range all {
		all[i].Name = "grant, " + all[i].Name
		all[i].MustSee = append(all[i].MustSee, sightGrant, "tell COMMITTED DELEGATE")
		if all[i].Transactions == nil {
			all[i].Transactions = granted("a", "b")
		}
	}
	return all
}

const sightHeldGrant = "hold delays a grant"

// granted is like delegated, but the client names the delegate at the commit.
func granted(names ...string) []Transaction {
	all := delegated(names...)
	for i := range all {
		all[i].AsksForGrant = true
	}
	return all
}

// grantChoices lets a client ask for its grant. If it has none, it may also give up.
func (w *world) grantChoices(all []choice, i int) []choice {
	c := &w.clients[i]
	mayAsk := w.isReady(i) && (!c.hasAskedForGrant || w.left.Repeats > 0)
	all = some(all, mayAsk, doAskForGrant, i, 0)
	return some(all, c.hasAskedForGrant && w.left.Noes > 0, doDecideNo, i, 0)
}

func (w *world) askForGrant(i int) {
	c, e, spec := &w.clients[i], w.entryOf(i), w.sc.Transactions[i]
	w.repeats(c.hasAskedForGrant)
	c.hasAskedForGrant = true
	votes := slices.Clone(c.votes)
	if spec.Complete {
		votes = slices.DeleteFunc(w.withUnknown(i, votes),
			func(v txn.BranchVote) bool { return v.Branch == e.delegate })
	}
	req := w.newReq()
	w.ask(i, req, protocol.Commit{Req: req, Request: txn.CommitRequest{ID: e.id, Votes: votes,
		Complete: spec.Complete, Ack: spec.Ack, Delegate: e.delegate}})
}

// checkGrantRecord checks the DELEGATE record of a transaction that has begun without a delegate.
func (w *world) checkGrantRecord(e *entry, r protocol.DelegateRecord) {
	if e.epoch != w.epoch || e.toldBack || e.sentBack || r.Branches[0].Branch != e.delegate {
		w.fail(CommitValidity, "%d is delegated too late, or to a wrong branch", e.id.Seq())
	}
	e.timeline = r.Branches[0].Evidence.Timeline
}

// takeGrant checks that a grant has the true vote of every other branch, and gives it to a client.
func (w *world) takeGrant(i int, g *txn.Grant) {
	c, e := &w.clients[i], w.entryOf(i)
	w.sights.add(sightGrant)
	w.checkTold(e)
	w.checkHeard(e)
	if len(g.Votes) != len(e.branches)-1 || votedOf(g.Votes, e.delegate) ||
		g.At.Timeline != e.timeline {
		w.fail(CommitValidity, "the grant of %d does not fit its branches", e.id.Seq())
		return
	}
	for _, v := range g.Votes {
		if t := &e.branches[v.Branch-1]; v.Vote != txn.VoteReadOnly || !t.readOnly {
			w.checkVote(txn.PlanDelegate, protocol.CommitBranch{Branch: v.Branch,
				RM: rm(t.resource), Evidence: v.Evidence}, txn.NameOf(e.id, v.Branch))
		}
	}
	if !c.voted(e.delegate) {
		c.hasGrant, c.votes = true, g.Votes
	}
}
