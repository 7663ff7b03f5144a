package protocol

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol/internal/readtracker"
	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/txn"
)

// startSweep evaluates the branches of a listing. The order is: list, read the running and decided
// transactions, act. A branch that was prepared before its transaction was decided is therefore
// never mistaken for an orphan. The recovery of Citus uses the same order.
func (m *Machine) startSweep(e Swept) {
	if e.RM < 1 || int(e.RM) > len(m.resources) {
		return
	}
	r := m.resources[e.RM-1]
	if e.Identity != r.Identity || e.Position.Before(e.Floor) {
		if !r.held {
			r.held = true
			m.emitNote(Note{Kind: NoteAlarm, RM: r.RM, Label: 'T', Reason: fmt.Sprintf("%s shows "+
				"identity %s at timeline %d position %X, and was %s at timeline %d position %X: "+
				"its branches are held", r.Name, e.Identity, e.Position.Timeline, e.Position.LSN,
				r.Identity, e.Floor.Timeline, e.Floor.LSN)})
		}
		return
	}
	r.held, r.actionableBranches = false, 0
	r.furthestPosition = laterPosition(r.furthestPosition, e.Position)
	m.recordPosition(r)
	m.detectLostCommits(r, e)
	r.sweep = &sweep{Swept: e, suspects: map[txn.Name]suspect{}, lowestSeq: m.nextSeq}
	m.reads.ListingStarted(readtracker.Resource{RM: readtracker.RM(r.RM), Identity: e.Identity,
		Timeline: e.Position.Timeline}, m.nextSeq)
	m.detectLogRegression(e.Names, e.Markers)
	m.continueSweep(e.RM)
}

// sweep is a listing under evaluation. The names before nextIndex are done.
type sweep struct {
	Swept
	nextIndex int
	suspects  map[txn.Name]suspect
	// lowestSeq is the lowest sequence of this log that was listed.
	lowestSeq txn.Seq
}

func (e Swept) nameSet() map[txn.Name]bool {
	all := make(map[txn.Name]bool, len(e.Names))
	for _, n := range e.Names {
		all[n.Name] = true
	}
	return all
}

// sweepStep is the number of names evaluated per step, so a huge listing does not stall other
// resources. Later names see a later state, which the order in startSweep allows. The next listing
// starts after the last step.
const sweepStep = 500

// Sweeping reports whether a listing waits for SweepOn.
func (m *Machine) Sweeping(rm RM) bool {
	return rm >= 1 && int(rm) <= len(m.resources) && m.resources[rm-1].sweep != nil
}

// continueSweep evaluates the next names of a listing, and ends the sweep after the last name.
func (m *Machine) continueSweep(rm RM) {
	if !m.Sweeping(rm) {
		return
	}
	r := m.resources[rm-1]
	s := r.sweep
	from, to := s.nextIndex, min(s.nextIndex+sweepStep, len(s.Names))
	for _, name := range s.Names[from:to] {
		if name.Name.Log == m.state.Log && m.leftToOperator[name.Name.ID()] == nil {
			s.lowestSeq = min(s.lowestSeq, name.Name.Seq)
		}
		if r.recentlyEnded[name.Name] {
			continue
		}
		m.sweepBranch(r, name, s.suspects)
		m.saveListedEvidence(r, name)
		if t := m.live[name.Name.ID()]; t != nil {
			t.wasListed = true
		}
	}
	if s.nextIndex = to; to < len(s.Names) {
		return
	}
	m.sweepMarkers(r, s.Markers)
	m.probeVanishedOrphans(r, s.Swept)
	r.suspects, r.sweep = s.suspects, nil
	clear(r.recentlyEnded)
	m.countMissedListings(r, s.Swept)
	m.resendOrders(r.RM)
	r.sweepCount++
	m.reads.ListingEnded(readtracker.RM(r.RM), s.Partial)
	if !s.Partial {
		// Only a listing taken after the retention period proves that no older branch will appear.
		r.cleanBelow = max(r.cleanBelow, min(s.lowestSeq, m.forgetBelow))
	}
}

// positionEvery is the interval at which a resource's changing position is logged.
const positionEvery = 60 * second

// recordPosition keeps the logged position recent, so a restart can detect a resource that was
// restored from a backup. The record is lazy: losing it makes the position a minute older.
func (m *Machine) recordPosition(r *resource) {
	moved := r.furthestPosition.Timeline != r.Position.Timeline ||
		r.furthestPosition != r.Position && m.now-r.recordedAt >= positionEvery
	if moved && r.durable {
		rec := r.ResourceRecord
		rec.Position = r.furthestPosition
		m.appendResource(r, rec, false)
	}
}

// drainGrace limits the grace period for branches of earlier epochs during a shutdown. The next
// epoch would start the period again, and may be as short as this epoch.
const drainGrace = second

func (m *Machine) sweepBranch(r *resource, n SweptName, suspects map[txn.Name]suspect) {
	f := m.gatherFacts(r, n)
	label, verdict := Judge(f)
	first, again := r.suspects[n.Name]
	// The listing may be older than the proof of the commit. A committed branch counts as prepared
	// again only if a later listing also shows it.
	b := m.branchOf(n.Name)
	proven := b != nil && b.state == txn.BranchCommitted
	if again = again && first.label == label && first.proven == proven; !again {
		first = suspect{label: label, since: m.now, proven: proven}
	}
	first.evidence = n.Evidence
	if isUndoneAheadOfRecord(m.live[n.Name.ID()], b, r.sweep.Position.Timeline) {
		m.reads.CommitUndone(readtracker.RM(r.RM), n.Name.Seq)
	}
	if verdict == VerdictLeave {
		if label.Alarming() && !first.reported && m.shouldAlarm(n.Name, label, first) {
			first.reported = true
			m.emitSweepNote(NoteAlarm, r, n.Name, label, f.Because(m.ExplainBlocked(r.RM, n)))
		}
		if label.Alarming() || label.isLeftToOperator() {
			suspects[n.Name] = first
		}
		return
	}
	r.actionableBranches++
	if isUndoneCommit(label, b, r.sweep.Position.Timeline) {
		m.reads.CommitUndone(readtracker.RM(r.RM), n.Name.Seq)
	}
	if label == 'Z' {
		// resendOrders sends the message: it also asks about branches that are not listed.
		return
	}
	suspects[n.Name] = first
	grace := m.cfg.Grace
	if m.cfg.Shared && label == 'E' {
		// The branch has waited for the takeover. By default, the second listing now acts.
		grace /= 4
	}
	if m.draining && f.Older {
		grace = min(grace, drainGrace)
	}
	if !again || m.now-first.since < grace || label == 'E' && r.sweep.Early {
		return
	}
	switch {
	case label.Alarming():
		m.emitSweepNote(NoteAlarm, r, n.Name, label, label.Because())
	case verdict == VerdictRollback:
		m.emitSweepNote(NoteSwept, r, n.Name, label, label.Because())
	}
	delete(suspects, n.Name)
	m.sendSweepVerdict(r, n, verdict)
}

// ExplainBlocked returns n.Blocked, the resource's advice for a branch that it may not finish. If
// the advice has a statement for each outcome and the log proves the outcome, only that statement
// remains.
func (m *Machine) ExplainBlocked(rm RM, n SweptName) string {
	if rm < 1 || int(rm) > len(m.resources) || m.resources[rm-1].held {
		return n.Blocked
	}
	verdict := m.judgeUnblocked(m.resources[rm-1], n.Name)
	if verdict == VerdictLeave {
		return n.Blocked
	}
	return shell.ChooseFinish(n.Blocked, n.Name.String(), verdict == VerdictCommit)
}

// judgeUnblocked returns the verdict that a prepared branch would get if r could finish it.
func (m *Machine) judgeUnblocked(r *resource, n txn.Name) Verdict {
	_, verdict := Judge(m.gatherFacts(r, SweptName{Name: n, Ours: true}))
	return verdict
}

// branchOf returns the branch of a transaction in memory, or nil.
func (m *Machine) branchOf(n txn.Name) *branch {
	if t := m.live[n.ID()]; t != nil {
		return t.branch(n.Branch)
	}
	return nil
}

// maxRecentlyEnded limits the size of resource.recentlyEnded. Beyond the limit, a sweep may try to
// finish a branch a second time, which is harmless.
const maxRecentlyEnded = 100_000

// markBranchGone records that a resource has rolled a branch back, or has ended it on an operator's
// order. An older listing then cannot make the branch a suspect again.
func (m *Machine) markBranchGone(e Finished) {
	if e.RM == 0 {
		return
	}
	r, name := m.resources[e.RM-1], txn.NameOf(e.ID, e.Branch)
	delete(r.suspects, name)
	if r.sweep != nil {
		delete(r.sweep.suspects, name)
	}
	if len(r.recentlyEnded) < maxRecentlyEnded {
		r.recentlyEnded[name] = true
	}
}

// probeVanishedOrphans queries orphans that vanished before the sweep rolled them back. The listed
// evidence proves how they ended. An orphan committed by another program raises an alarm.
func (m *Machine) probeVanishedOrphans(r *resource, e Swept) {
	if e.Partial || len(r.suspects) == 0 {
		return
	}
	listed := e.nameSet()
	var gone []SweptName
	for n, s := range r.suspects {
		orphan := s.label == 'E' || s.label == 'G' ||
			s.label == 'W' && m.judgeUnblocked(r, n) == VerdictRollback
		if orphan && m.live[n.ID()] == nil && s.evidence.XID != 0 && !listed[n] {
			gone = append(gone, SweptName{Name: n, Evidence: s.evidence})
		}
	}
	slices.SortFunc(gone, func(a, b SweptName) int {
		return cmp.Or(compareIDs(a.Name.ID(), b.Name.ID()),
			cmp.Compare(a.Name.Branch, b.Name.Branch))
	})
	for _, n := range gone {
		m.sendSweepVerdict(r, n, VerdictRollback)
	}
}

// saveListedEvidence keeps the evidence of a listed branch that has not voted. A client that
// prepares the branch need not send evidence. If another program ends the branch against the
// decision, nothing else could prove that.
func (m *Machine) saveListedEvidence(r *resource, n SweptName) {
	b := m.branchOf(n.Name)
	if b != nil && b.rm == r.RM && b.state == txn.BranchEnlisted && n.Evidence.XID != 0 &&
		n.Evidence.Identity == r.Identity {
		b.listedEvidence = n.Evidence
	}
}

// shouldAlarm reports whether a skipped branch raises an alarm now. A missing grant (row @W of
// Judge) waits for the grace period, because the client may still roll the branch back. A branch
// that already waits for an operator (branch.held) needs no such alarm, because its running
// transaction already shows the resource's error.
func (m *Machine) shouldAlarm(n txn.Name, l Label, first suspect) bool {
	b := m.branchOf(n)
	return l != 'W' || (b == nil || !b.held) && m.now-first.since >= m.cfg.Grace
}

func (m *Machine) emitSweepNote(kind NoteKind, r *resource, n txn.Name, l Label, because string) {
	m.emitNote(Note{Kind: kind, ID: n.ID(), Name: n, RM: r.RM, Label: l, Reason: because})
}

// sendSweepVerdict commits or rolls back an orphan. Another program may end the branch
// concurrently, so the message has evidence: from the vote if available, else from the listing.
func (m *Machine) sendSweepVerdict(r *resource, n SweptName, v Verdict) {
	msg := Message{Act: ActRollback, RM: r.RM, ID: n.Name.ID(), Name: n.Name, Evidence: n.Evidence}
	if v == VerdictCommit {
		msg.Act = ActCommit
		m.reads.HoldBypassed(readtracker.RM(r.RM))
		if b := m.branchOf(n.Name); b != nil {
			msg.Evidence = b.evidence
		}
	}
	m.ready.Messages = append(m.ready.Messages, msg)
}

// gatherFacts builds the input of Judge for a listed name from the current state.
func (m *Machine) gatherFacts(r *resource, n SweptName) Facts {
	f := Facts{Standing: txn.StandingPrepared, Older: n.Name.Seq < m.firstSeq}
	if !n.Ours {
		f.Standing, f.Blocked = txn.StandingForeign, n.Blocked != ""
	}
	id := n.Name.ID()
	if o := m.state.findOrder(id, n.Name.Branch, r.RM); o != nil {
		f.Says, f.Listed = o.Order.toLogSays(), true
		return f
	}
	t := m.live[id]
	// If resources could not report how a transaction ended, the log has no decision, and the
	// branches that a sweep finds are left to an operator.
	d := m.state.open[id]
	asked := d != nil && d.Asking
	if t != nil && (!t.isDecided() || asked) {
		f.Says = SaysLive
		if t.state == txn.StateRollingBack {
			f.Says = SaysAborting
		}
		return f
	}
	f.Says, f.Listed = m.state.Says(n.Name, r.Identity, m.firstUnknownSeq())
	if f.Says == SaysNothing && m.hasUnexplainedMarker(id) {
		f.Says = SaysNever
	}
	f.Released = slices.Contains(m.releasedLogs, n.Name.Log)
	if f.Says == SaysCommit && f.Listed && t == nil {
		// Every branch has been proven committed; only the END is not durable yet.
		f.Says = SaysEnded
	}
	return f
}

// sweepMarkers removes the listed markers that are no longer needed. A marker that contradicts the
// log stays for operators until its sequence expires, or longer if this epoch raised its alarm.
func (m *Machine) sweepMarkers(r *resource, ids []txn.ID) {
	var obsolete []txn.ID
	for _, id := range ids {
		switch {
		case id.Log() != m.state.Log || m.live[id] != nil || m.state.open[id] != nil:
		case id.Seq() >= m.firstUnknownSeq() || m.state.Lost(id.Seq()):
			// This marker may have decided a transaction that the log has lost.
			m.reportUnexplainedMarker(r, id, 'I')
		case m.state.Committed(id), m.state.closed[id] != nil,
			id.Seq() < m.state.Low && !r.unexplainedMarkers[id]:
			obsolete = append(obsolete, id)
		default:
			m.reportUnexplainedMarker(r, id, 'R')
		}
	}
	if len(obsolete) > 0 && r.canDelegate {
		// A resource can list markers but not remove them if a wrapper hides that method.
		m.ready.Removals = append(m.ready.Removals, Removal{RM: r.RM, IDs: obsolete})
	}
}

// hasUnexplainedMarker reports whether a transaction has a commit marker but no record. Another
// copy of the log began that transaction, so the missing record does not mean abort. Beyond
// maxUnexplainedMarkers, the result is true for all transactions of earlier epochs.
func (m *Machine) hasUnexplainedMarker(id txn.ID) bool {
	return slices.ContainsFunc(m.resources, func(r *resource) bool {
		return r.unexplainedMarkers[id] ||
			len(r.unexplainedMarkers) >= maxUnexplainedMarkers && id.Seq() < m.firstSeq
	})
}

// maxUnexplainedMarkers limits resource.unexplainedMarkers.
const maxUnexplainedMarkers = 10_000

// reportUnexplainedMarker notifies operators, once, of a marker that contradicts the log.
func (m *Machine) reportUnexplainedMarker(r *resource, id txn.ID, label Label) {
	if r.unexplainedMarkers[id] {
		return
	}
	reason := "a marker says that the transaction committed, and the log says that it did not"
	if label == 'I' {
		reason = "a marker says that the transaction committed: " + label.Because()
	}
	m.emitNote(Note{Kind: NoteAlarm, ID: id, RM: r.RM, Label: label, Reason: reason,
		Name: txn.Name{Log: id.Log(), Seq: id.Seq()}})
	if len(r.unexplainedMarkers) < maxUnexplainedMarkers {
		r.unexplainedMarkers[id] = true
	}
}
