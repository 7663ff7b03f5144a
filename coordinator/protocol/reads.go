package protocol

import (
	"github.com/gavel-tx/gavel/coordinator/protocol/internal/readtracker"
	"github.com/gavel-tx/gavel/txn"
)

// This file connects the machine with its tracker of consistent reads. Package readtracker has the
// rules.

// snapshotKind is the resource kind whose snapshots use the same XIDs as the evidence of votes.
const snapshotKind = "postgres"

// StartRead requests a token for a consistent read. Until is the caller's deadline, or zero.
type StartRead struct {
	Req     ReqID
	Request txn.ReadStart
	Until   Instant
}

// CheckRead asks whether snapshots are mutually consistent. The machine retains Request until it
// replies. Each Snapshot.Running must be ascending. Until is the caller's deadline, or zero.
type CheckRead struct {
	Req     ReqID
	Request txn.ReadCheck
	Until   Instant
}

// ExpireReads invalidates all existing read tokens for a resource, because another log may have
// committed there since they were issued.
type ExpireReads struct{ RM RM }

// Read is the reply to StartRead, which sets Token, or to CheckRead, which lists in Behind the
// resources whose snapshots must be reopened.
type Read struct {
	Token  string
	Behind []string
}

func (e StartRead) step(m *Machine) {
	m.replyIfError(e.Req, m.reads.Start(m.readEnv(), readtracker.ReqID(e.Req), e.Request,
		readtracker.Instant(e.Until)))
}

func (e CheckRead) step(m *Machine) {
	m.replyIfError(e.Req, m.reads.Check(m.readEnv(), readtracker.ReqID(e.Req), e.Request,
		readtracker.Instant(e.Until)))
}

func (e ExpireReads) step(m *Machine) { m.reads.ExpireTokens(readtracker.RM(e.RM)) }

// heldForReaders lists the transactions that wait for the end of a hold. A hold is a short pause of
// commits, during which readers open their snapshots.
type heldForReaders struct{ commits, begins []*transaction }

// holdCommit defers the COMMIT messages of t during a hold, and reports whether it did. A delegated
// transaction is never deferred, because its delegate has already committed.
func (m *Machine) holdCommit(t *transaction) bool {
	isHeld := t.plan != txn.PlanDelegate && m.reads.HoldsCommit(m.readEnv(), t.id)
	if isHeld {
		m.held.commits = append(m.held.commits, t)
	}
	return isHeld
}

// holdBegin defers a delegated Begin's reply during a hold, and reports whether it did.
func (m *Machine) holdBegin(t *transaction) bool {
	isHeld := !t.clientNotified && m.reads.HoldsBegin(m.readEnv(), t.id)
	if isHeld {
		m.held.begins = append(m.held.begins, t)
	}
	return isHeld
}

// advanceReads replies to the reads that are ready, and resumes held transactions after a hold.
func (m *Machine) advanceReads() {
	for {
		replies, holdEnded := m.reads.Advance(m.readEnv())
		for _, r := range replies {
			reply := Reply{Req: ReqID(r.Req), Err: r.Err}
			switch {
			case !r.Barrier.IsZero():
				reply.Passed = m.resources.describePassed(m.live[r.Barrier])
			case r.Err == nil:
				reply.Read = &Read{Token: r.Token, Behind: r.Stale}
			}
			m.replyOrAwaitProof(reply, r.NeedsProof)
		}
		for _, l := range m.reads.TakeLookups() {
			m.ready.Lookups = append(m.ready.Lookups, Lookup{RM(l.RM), l.IDs})
		}
		if !holdEnded {
			return
		}
		held := m.held
		m.held = heldForReaders{}
		for _, t := range held.commits {
			if t.state == txn.StateCommitting {
				m.startPhaseTwo(t)
				m.replyToWaiters(t)
			}
		}
		for _, t := range held.begins {
			m.onDelegateDurable(t)
		}
	}
}

// isUndoneCommit reports whether a failover may have undone the commit of a listed branch that the
// sweep will finish. If the branch is not in memory, b is nil.
//
// A branch that has voted before a failover counts even if its commit is not proven yet: the old
// primary may have committed it, and that answer may still be in flight.
func isUndoneCommit(l Label, b *branch, timeline uint32) bool {
	return l == 'K' ||
		l == 'A' && b != nil && (b.state == txn.BranchCommitted || b.evidence.Timeline < timeline)
}

// isUndoneAheadOfRecord is isUndoneCommit for a branch that the sweep skips. Phase two of the
// delegate plan does not wait for the COMMIT record, and the transaction counts as running until
// that record is durable. If the transaction is not in memory, t and b are nil.
func isUndoneAheadOfRecord(t *transaction, b *branch, timeline uint32) bool {
	return b != nil && t.state == txn.StateCommitting && t.commitRecord == recordPending &&
		b.evidence.Timeline < timeline
}

func (m *Machine) readEnv() readtracker.Env {
	return readtracker.Env{Source: readSource{m}, Now: readtracker.Instant(m.now),
		Log: m.state.Log, Epoch: m.state.Epoch}
}

// readSource implements readtracker.Source. Only this type translates plan state for readers.
type readSource struct{ m *Machine }

func (s readSource) TransactionIDs() []txn.ID { return s.m.sortedIDs }

func (s readSource) Transaction(id txn.ID, buf []readtracker.Branch) readtracker.Transaction {
	t := s.m.live[id]
	if t == nil {
		return readtracker.Transaction{}
	}
	for i := range t.branches {
		if b := &t.branches[i]; b.rm != 0 {
			buf = append(buf, readtracker.Branch{No: b.no, RM: readtracker.RM(b.rm), State: b.state,
				Resource: s.m.Name(b.rm), Evidence: b.evidence,
				Decides: t.resourceDecides || b.no == t.delegateNo})
		}
	}
	return readtracker.Transaction{Phase: t.readPhase(), State: t.state, Branches: buf,
		HasUnlistedCommit: t.resumed && t.plan == txn.PlanDelegate && t.delegateNo == 0,
		IsResumed:         t.resumed,
		InPhaseTwo:        t.inPhaseTwo}
}

func (t *transaction) readPhase() readtracker.Phase {
	switch {
	case t.state == txn.StateCommitting, t.state == txn.StateDeciding && t.implicitlyCommitted:
		return readtracker.Committing
	case t.state == txn.StateDeciding && t.resourceDecides,
		(t.isUndecided() || t.state == txn.StateInDoubt) && t.delegateNo != 0 && t.clientNotified:
		return readtracker.Delegated
	case t.resumed && t.plan == txn.PlanParallel && !t.aborting &&
		(t.state == txn.StateInDoubt || t.state == txn.StateDeciding):
		// The earlier epoch may have acknowledged the commit based on its intent.
		return readtracker.Delegated
	}
	return readtracker.Invisible
}

func (s readSource) Resource(field, name string) (readtracker.Resource, error) {
	r, err := s.m.usableResource(field, name)
	switch {
	case err != nil:
		return readtracker.Resource{}, err
	case r.Kind != snapshotKind:
		err = txn.Refusef(txn.ReasonInvalid, field, "%q is of kind %s, whose snapshots do not say "+
			"which transactions they show; read it in a transaction, with locking reads", name,
			r.Kind).At(name)
	case r.readOnly:
		err = txn.Refusef(txn.ReasonInvalid, field, "transactions only read at %q, and the "+
			"snapshots of a standby do not say which transactions they show; read its primary",
			name).At(name)
	}
	return r.forReaders(), err
}

func (r *resource) forReaders() readtracker.Resource {
	return readtracker.Resource{RM: readtracker.RM(r.RM), Identity: r.Identity,
		Timeline: r.furthestPosition.Timeline}
}
