package protocol

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// skipSequences skips the sequences that lost epochs may have issued. If this log was restored from
// an older copy, those sequences follow its last known sequence and would collide with this
// epoch's. An empty log also skips, because it may have lost all records.
func (m *Machine) skipSequences() {
	if m.cfg.Leap == 0 {
		return
	}
	if len(m.state.holes) >= maxHoles || !m.appendHole(m.nextSeq+m.cfg.Leap) {
		m.emitNote(Note{Kind: NoteAlarm, Reason: "this log was opened so often that it can skip " +
			"no more sequences: if it is ever set back to an earlier moment, adopt it before it " +
			"is opened"})
	}
	m.firstSeq = m.nextSeq
}

// reserveSequences records the next block of sequences. Transactions wait for it only if the last
// block is used up.
func (m *Machine) reserveSequences() {
	if m.pendingHigh != 0 {
		return
	}
	m.pendingHigh = max(m.state.High, m.nextSeq) + m.blockSize()
	m.append(RangeRecord{Low: m.state.Low, High: m.pendingHigh}, true)
}

// blockSize scales with the waiting Begins and the running transactions, so a block lasts about a
// second.
func (m *Machine) blockSize() txn.Seq {
	return max(m.cfg.Block, txn.Seq(2*(m.active+len(m.parkedBegins))))
}

func (m *Machine) onRangeDurable(r RangeRecord) {
	if r.High == m.pendingHigh {
		m.pendingHigh = 0
	}
	parked, canceled := m.parkedBegins, m.canceledBegins
	m.parkedBegins, m.canceledBegins = nil, nil
	m.retryBegins(slices.DeleteFunc(parked, func(b Begin) bool { return canceled[b.Req] }))
}

// appendHole skips the sequences [nextSeq, to). It reports false if the end exceeds maxHoleEnd.
func (m *Machine) appendHole(to txn.Seq) bool {
	if to > maxHoleEnd {
		return false
	}
	h := HoleRecord{From: m.nextSeq, To: to}
	m.nextSeq = h.To
	m.pendingHoles = append(m.pendingHoles, h)
	m.append(h, true)
	return true
}

// firstUnknownSeq returns the first sequence for which a missing record proves nothing: the next
// unissued sequence, or the start of a hole that is not durable yet.
func (m *Machine) firstUnknownSeq() txn.Seq {
	if len(m.pendingHoles) > 0 {
		return m.pendingHoles[0].From
	}
	return m.nextSeq
}

// maxHoleDistance limits how far ahead a sequence can be and still be attributed to a lost epoch: a
// few hundred epochs. A name beyond the limit is forged, or the log is months out of date. Its
// branch is left unchanged like any unissued name, and no sequences are skipped for it.
const maxHoleDistance = 1 << 44

// detectLogRegression appends a hole if a listing shows branches or markers with sequences that
// this log does not know, which means that the log is an older copy. Within the hole, a missing
// record proves nothing, even after a restart, and no sequence is reissued.
func (m *Machine) detectLogRegression(names []SweptName, markers []txn.ID) {
	last := txn.Seq(0)
	for _, id := range markers {
		if id.Log() == m.state.Log && id.Seq() >= m.nextSeq &&
			id.Seq()-m.nextSeq < maxHoleDistance {
			last = max(last, id.Seq())
		}
	}
	for _, n := range names {
		seq := n.Name.Seq
		if n.Ours && n.Name.Log == m.state.Log && n.Name.Decider == 0 && seq >= m.nextSeq &&
			seq-m.nextSeq < maxHoleDistance {
			last = max(last, seq)
		}
	}
	if last != 0 {
		m.appendHole(last + m.cfg.Block)
	}
}
