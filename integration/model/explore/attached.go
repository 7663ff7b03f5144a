package explore

import (
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// attachedScenarios are worlds in which clients finish their branches at resource a. A client's
// statement is not fenced, and arrives at any later time or never. A coordinator's call that
// arrives first stands for a killed session.
func attachedScenarios() []Scenario {
	ab := resources("ab", proves)
	const commits, rollsBack = "client sends COMMIT", "client sends ROLLBACK"
	all := []Scenario{
		{Name: "classic", Resources: ab, Transactions: ofClient("a", "b"),
			Bounds: Bounds{Crashes: 1, Repeats: 1, Noes: 1}, MustSee: []string{rollsBack}},
		{Name: "parallel", Resources: ab, Transactions: announced("a", "b"),
			Bounds: Bounds{Crashes: 1}, MustSee: []string{"tell COMMITTED PARALLEL"}},
		{Name: "delegate", Resources: withDelegate(), Transactions: delegated("a", "b"),
			Bounds: Bounds{Rollbacks: 1}, MustSee: []string{rollsBack}},
		{Name: "delegate, a crash", Large: true, Resources: withDelegate(),
			Transactions: delegated("a", "b"), Bounds: Bounds{Crashes: 1, Rollbacks: 1}},
		{Name: "parts", Resources: ab, Transactions: calling(ofClient("b"), "a"),
			Bounds: Bounds{Crashes: 1, Rollbacks: 1}, MustSee: []string{rollsBack}},
		{Name: "a hold", Resources: ab, Transactions: ofClient("a", "b"),
			Reads: readOfBoth(Read{Hold: true}), MustSee: []string{"hold delays a commit"}},
		{Name: "a call made twice", Large: true, Resources: ab,
			Transactions: calling(ofClient("b"), "a"), Bounds: Bounds{Retries: 1, Cancels: 1}},
		{Name: "a deposed owner", Large: true, Resources: ab, Transactions: announced("a", "b"),
			Bounds: Bounds{Depositions: 1, Lingers: 3, Rollbacks: 1}},
		{Name: "an operator's order", Large: true, Resources: ab, Transactions: ofClient("a", "b"),
			Bounds: Bounds{Resolves: 1, Repeats: 1}},
	}
	for i := range all {
		all[i].Name = "attached, " + all[i].Name
		all[i].Transactions[0].Attached = "a"
		all[i].MustSee = append(all[i].MustSee, commits)
	}
	return all
}

// listAttached returns the prepared branches that a run keeps attached. Run 0 is the client.
func (w *world) listAttached(i, run int) (attached []txn.BranchNo) {
	for _, v := range *w.clients[i].votesOf(run) {
		t := w.entryOf(i).branches[v.Branch-1]
		if v.Vote == txn.VoteYes && t.run == run &&
			w.sc.Resources[t.resource].Name == w.sc.Transactions[i].Attached {
			attached = append(attached, v.Branch)
		}
	}
	return attached
}

// releaseChoices lets each called process ask once for the release of its branches.
func (w *world) releaseChoices(all []choice, i int) []choice {
	for n, r := range w.clients[i].runs {
		all = some(all, !r.awaited && len(w.listAttached(i, n+1)) > 0, doAwaitRelease, i, n+1)
	}
	return all
}

func (w *world) awaitRelease(i, run int) {
	w.clients[i].runs[run-1].awaited = true
	req := w.newReq()
	w.ask(i, req, protocol.Begin{Req: req, Request: txn.BeginRequest{ID: w.entryOf(i).id,
		Part: partOf(run), Attached: w.listAttached(i, run)}})
}

// finishAttached handles a result for a request with attached branches, and reports whether rep
// was one. The client's statements must pass the same checks as the coordinator's messages.
func (w *world) finishAttached(r request, rep protocol.Reply) bool {
	var attached []txn.BranchNo
	switch e := r.event.(type) {
	case protocol.Commit:
		attached = e.Request.Attached
	case protocol.Begin:
		attached = e.Request.Attached
	}
	if len(attached) == 0 || rep.Err != nil {
		return false
	}
	result := rep.Result
	if rep.Begun != nil {
		result = rep.Begun.Existing
	}
	w.checkResult(result)
	for _, no := range attached {
		name := txn.NameOf(result.ID, no)
		m := protocol.Message{RM: rm(w.truth(name).resource), ID: result.ID, Name: name}
		isReleased := func(b txn.BranchStatus) bool { return b.Branch == no && b.Released }
		switch {
		case slices.ContainsFunc(result.Branches, isReleased):
			m.Act = protocol.ActCommit
		case result.Outcome == txn.OutcomeRolledBack:
			m.Act = protocol.ActRollback
		case !w.faulty && !w.truth(name).done():
			w.fail(Liveness, "%s must be detached for no reason", describeName(name))
			continue
		default:
			continue
		}
		w.sights.add("client sends ", m.Act.String())
		w.checkMessage(m)
		w.addCall(call{stale: true, client: true, msg: m})
	}
	return true
}
