package protocol

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// holds keep transactions from being committed at only some of the resources of readers. Decisions
// go on, and so do their answers to clients that do not wait for the branches. The messages that
// follow are held back:
//
//	hold ─▶ earlier transactions are finished ─▶ answer ─▶ snapshots ─▶ CheckRead
//	  └──▶ the COMMITs of later ones wait ─────────────────────────────────▶ sent
//
// A hold ends with the CheckRead of its last reader, and after holdTime at the latest. Readers that
// ask meanwhile share the next one, which begins when writers have had as much time as the last one
// took.
//
// A delegate commits without the coordinator, so it can be held only before its client knows the
// branches: the answer to Begin waits. The hold first waits for the delegates that may commit
// already, up to drainTime, and holds no COMMIT meanwhile. CheckRead finds those that take longer,
// and commits in one phase.
type holds struct {
	// queue are the readers of the next hold, which does not begin before pause.
	queue []starter
	pause Instant

	on           bool
	begun, until Instant
	// Transactions that were decided before since are finished.
	since moment
	at    map[RM]bool
	// starters wait for that, and tokens are those of readers that have yet to check.
	starters []starter
	tokens   []moment
	// parked are the transactions whose messages wait, and unbegun those whose Begin waits.
	parked, unbegun []*transaction
}

const (
	// holdTime bounds a hold.
	holdTime = second
	// drainTime bounds its wait for delegates. One of them may need a lock of one that is held.
	drainTime = holdTime / 10
	// draining is holds.since during that wait.
	draining = ^moment(0)
)

// starter is a StartRead that waits for its hold.
type starter struct {
	req ReqID
	at  []RM
}

func (h *holds) busy() bool { return h.on || len(h.queue) > 0 }

// queueHold lets a reader wait for the next hold.
func (m *Machine) queueHold(e StartRead) error {
	h := &m.reads.holds
	if n := len(h.queue); n >= maxReadChecks {
		return txn.Refusef(txn.ReasonOverloaded, "", "%d reads wait for a hold, and that is the "+
			"limit", n)
	}
	s := starter{req: e.Req}
	for _, name := range e.Request.Resources {
		s.at = append(s.at, m.byName[name].RM)
	}
	h.queue = append(h.queue, s)
	m.reads.changed = true
	return nil
}

// lookAtHolds ends the hold, begins the next one, or answers its readers.
func (m *Machine) lookAtHolds() {
	h := &m.reads.holds
	// The last earlier transaction may have been finished together with the end of the time.
	m.answerHold()
	if h.on && (m.now >= h.until || len(h.starters)+len(h.tokens) == 0) {
		m.endHold()
	}
	if !h.on && len(h.queue) > 0 && m.now >= h.pause {
		m.beginHold()
		m.answerHold()
	}
	switch {
	case h.since == draining:
		m.reads.soonest(h.begun + drainTime)
	case h.on:
		m.reads.soonest(h.until)
	case len(h.queue) > 0:
		m.reads.soonest(h.pause)
	}
}

// answerHold gives the readers of the hold their tokens if all earlier transactions are finished.
func (m *Machine) answerHold() {
	h := &m.reads.holds
	if h.since == draining &&
		(m.now >= h.begun+drainTime || !slices.ContainsFunc(m.reads.open, h.isDelegatedHere)) {
		h.since = m.reads.pass()
	}
	if len(h.starters) == 0 || h.since == draining || m.halfway() != nil {
		return
	}
	for _, s := range h.starters {
		at := m.reads.pass()
		h.tokens = append(h.tokens, at)
		m.reply(Reply{Req: s.req, Read: &Read{Token: m.token(at, h.since)}})
	}
	h.starters = nil
}

func (m *Machine) beginHold() {
	h := &m.reads.holds
	h.on, h.begun, h.until, h.since = true, m.now, m.now+holdTime, draining
	h.starters, h.queue, h.at = h.queue, nil, map[RM]bool{}
	for _, s := range h.starters {
		for _, rm := range s.at {
			h.at[rm] = true
		}
	}
}

// halfway returns a transaction that was decided before the hold and has yet to be committed at one
// of its resources, or nil.
func (m *Machine) halfway() *transaction {
	h := &m.reads.holds
	for _, t := range m.reads.open {
		if (t.state == txn.StateCommitting || t.implied) && t.decidedAt < h.since &&
			h.awaits(t) {
			return t
		}
	}
	return nil
}

// awaits reports whether a branch has yet to be committed at a resource of the hold.
func (h *holds) awaits(t *transaction) bool {
	return slices.ContainsFunc(t.branches, func(b branch) bool {
		return b.state == txn.BranchPrepared && h.at[b.rm]
	})
}

// holdBack keeps the messages of a transaction that was decided during a hold. It reports false if
// they are to be sent.
func (m *Machine) holdBack(t *transaction) bool {
	h := &m.reads.holds
	if !h.on || t.decidedAt < h.since || t.plan == txn.PlanDelegate || !h.awaits(t) {
		return false
	}
	h.parked = append(h.parked, t)
	return true
}

// isDelegatedHere reports whether a delegate has yet to decide a transaction that has a branch at a
// resource of the hold.
func (h *holds) isDelegatedHere(t *transaction) bool {
	return t.delegateNo != 0 && (t.state == txn.StateActive || t.state == txn.StatePreparing) &&
		slices.ContainsFunc(t.branches, func(b branch) bool { return h.at[b.rm] })
}

// holdBegin keeps the news that the record of a delegate is durable until the hold ends. It reports
// false if the client is to be answered now.
func (m *Machine) holdBegin(t *transaction) bool {
	h := &m.reads.holds
	if !h.on || t.told || !h.isDelegatedHere(t) {
		return false
	}
	h.unbegun = append(h.unbegun, t)
	return true
}

func (m *Machine) endHold() {
	h := &m.reads.holds
	if len(h.starters) > 0 {
		t := m.halfway()
		for _, s := range h.starters {
			m.refuse(s.req, txn.Refusef(txn.ReasonNotReady, "resources", "transaction %s has not "+
				"been finished at one of them in time", t.id))
		}
	}
	parked, unbegun := h.parked, h.unbegun
	// The process may have been paused during the hold, which gives writers no right to as much.
	*h = holds{queue: h.queue, pause: m.now + min(m.now-h.begun, holdTime)}
	for _, t := range parked {
		if t.state == txn.StateCommitting {
			m.phaseTwo(t)
		}
	}
	for _, t := range unbegun {
		m.delegateDurable(t)
	}
}

// release ends the part of a reader in the hold.
func (h *holds) release(token moment) {
	h.tokens = slices.DeleteFunc(h.tokens, func(at moment) bool { return at == token })
}

// leave forgets a reader that has gone away before its hold began, or was answered.
func (h *holds) leave(req ReqID) {
	same := func(s starter) bool { return s.req == req }
	h.queue, h.starters = slices.DeleteFunc(h.queue, same), slices.DeleteFunc(h.starters, same)
}
