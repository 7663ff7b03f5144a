package protocol

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol/internal/readtracker"
	"github.com/gavel-tx/gavel/txn"
)

// This file connects the machine to the barriers that provide read committed across databases.
// Package readtracker has rules B1 to B5 for the wait. B6 and B7 apply to the waiting transaction:
//
//	B6  A barrier is valid only for the timeline that the coordinator knew. A branch that votes on
//	    another timeline may have missed commits that the failover undid, so the transaction rolls
//	    back. In the delegate plan the client decides, and must compare the timelines.
//	B7  A called process that requests no barriers would silently weaken its caller's isolation
//	    level, so its vote rolls the transaction back.
//
// Both rules need the votes. A transaction with a barrier therefore never commits in one phase. It
// cannot use the parallel plan either: a later epoch would commit it from its INTENT record,
// without checking the votes.

// AwaitCommits requests a barrier: the reply waits until a database has applied every commit that
// the transaction may have seen elsewhere. Until is the caller's deadline, or zero for none.
type AwaitCommits struct {
	Req     ReqID
	Request txn.Barrier
	Until   Instant
}

// Passed is the successful reply to AwaitCommits.
type Passed struct {
	// Resources lists the transaction's resources without duplicates. The barrier does not cover
	// commits that other logs make at these resources.
	Resources []string
}

// Lookup asks a resource which of the given transactions have a commit marker. It writes nothing.
// The driver must answer each Lookup with exactly one MarkersFound.
type Lookup struct {
	RM  RM
	IDs []txn.ID
}

// MarkersFound answers a Lookup. If Err is not nil, the waiting barriers fail with Err.
type MarkersFound struct {
	RM  RM
	IDs []txn.ID
	Err error
}

// barrierMark records the timeline of a branch's first barrier.
type barrierMark struct {
	isSet    bool
	timeline uint32
}

// foundMarkerGrace is how long a client has to report that its delegate has committed. After that,
// the coordinator finishes the transaction without the client.
const foundMarkerGrace = second / 10

func (e AwaitCommits) step(m *Machine) { m.replyIfError(e.Req, m.handleBarrier(e)) }

func (m *Machine) handleBarrier(e AwaitCommits) error {
	t := m.live[e.Request.ID]
	switch {
	case t == nil || t.state == txn.StateRollingBack:
		return m.notRunningError(e.Request.ID, "continue")
	case t.state != txn.StateActive:
		return txn.Refusef(txn.ReasonClosed, "transaction_id", "%s is being decided", t.id)
	case e.Request.Branch == 0:
		t.partsNeedBarrier = true
		m.reply(Reply{Req: e.Req, Passed: &Passed{}})
		return nil
	}
	b := t.branch(e.Request.Branch)
	if b == nil {
		return invalidFieldError("branch", "%s has no branch %d", t.id, e.Request.Branch)
	}
	r, err := m.usableResource("branch", m.Name(b.rm))
	if err != nil {
		return err
	}
	if r.readOnly {
		return txn.Refusef(txn.ReasonInvalid, "branch", "transactions only read at %q, and a "+
			"standby may lack commits; for read committed over databases, use its primary",
			r.Name).At(r.Name)
	}
	call := readtracker.Barrier{Req: readtracker.ReqID(e.Req), ID: t.id, Name: r.Name,
		Target: r.forReaders()}
	for _, other := range t.branches {
		if other.no != b.no {
			call.Used = append(call.Used, m.resources[other.rm-1].Identity)
		}
	}
	if err := m.reads.Await(m.readEnv(), call, readtracker.Instant(e.Until)); err != nil {
		return err
	}
	m.expediteForBarrier(r)
	b.barrier = cmp.Or(b.barrier, barrierMark{true, call.Target.Timeline})
	return nil
}

func (e MarkersFound) step(m *Machine) {
	if e.Err == nil {
		// Markers prove nothing if the database was replaced or restored to an earlier state.
		if _, e.Err = m.usableResource("", m.Name(e.RM)); e.Err != nil {
			e.IDs = nil
		}
	}
	m.reads.LookupEnded(m.readEnv(), readtracker.RM(e.RM), e.IDs, e.Err)
	for _, id := range e.IDs {
		// Barriers now wait for this transaction, and its client may have died.
		if t := m.live[id]; t != nil && t.delegateNo != 0 && t.isUndecided() {
			t.deadline = min(t.deadline, m.now+foundMarkerGrace)
			m.armTimer(t)
		}
	}
}

// describePassed lists the resources of t, which is nil if the transaction has ended.
func (all resources) describePassed(t *transaction) *Passed {
	p := &Passed{}
	for i := 0; t != nil && i < len(t.branches); i++ {
		if name := all[t.branches[i].rm-1].Name; !slices.Contains(p.Resources, name) {
			p.Resources = append(p.Resources, name)
		}
	}
	return p
}

// needsVoteCheck reports whether B6 or B7 may refuse a vote.
func (t *transaction) needsVoteCheck() bool {
	return t.partsNeedBarrier ||
		slices.ContainsFunc(t.branches, func(b branch) bool { return b.barrier.isSet })
}

// findIsolationFault reports whether a vote violates rule B6 or B7, and returns the reason.
func (t *transaction) findIsolationFault(v txn.BranchVote, resource string) (abortReason, bool) {
	b := t.branch(v.Branch)
	switch {
	case v.Vote != txn.VoteYes && v.Vote != txn.VoteReadOnly:
	case t.partsNeedBarrier && b.part != "" && !b.barrier.isSet:
		return abortReason{cause: txn.CauseVotedNo, resource: resource,
			reason: "the transaction is read committed over databases, and the called process " +
				"that worked here is not; give its client.New the option " +
				"client.GlobalIsolation(client.ReadCommitted)"}, true
	case b.barrier.isSet && !v.Evidence.IsZero() && v.Evidence.Timeline != b.barrier.timeline:
		return abortReason{cause: txn.CauseVotedNo, resource: resource,
			sqlState: txn.SerializationFailure, reason: fmt.Sprintf("the database has failed over "+
				"from timeline %d to %d, so the branch may have missed commits",
				b.barrier.timeline, v.Evidence.Timeline)}, true
	}
	return abortReason{}, false
}
