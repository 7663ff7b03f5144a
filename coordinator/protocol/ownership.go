package protocol

import (
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol/internal/locktable"
	"github.com/gavel-tx/gavel/txn"
)

// ownershipProofs holds the effects that wait for proof that this machine still owns a shared log.
type ownershipProofs struct {
	lastRound uint64
	// rounds are in progress, oldest first, and next has not been requested yet.
	rounds []round
	next   round
}

// round is one request for a proof, and the transactions, replies and alarms that wait for it.
type round struct {
	no      uint64
	ids     []txn.ID
	replies []Reply
	alarms  []Note
}

func (r round) isEmpty() bool { return len(r.ids)+len(r.replies)+len(r.alarms) == 0 }

// startRound returns the number of a new round, or zero if nothing waits for one.
func (p *ownershipProofs) startRound() uint64 {
	if p.next.isEmpty() {
		return 0
	}
	p.lastRound++
	p.next.no = p.lastRound
	p.rounds, p.next = append(p.rounds, p.next), round{}
	return p.lastRound
}

// dropReply discards the reply to a cancelled request. Otherwise retries would fill memory while no
// proof arrives.
func (p *ownershipProofs) dropReply(req ReqID) {
	same := func(r Reply) bool { return r.Req == req }
	p.next.replies = slices.DeleteFunc(p.next.replies, same)
	for i := range p.rounds {
		p.rounds[i].replies = slices.DeleteFunc(p.rounds[i].replies, same)
	}
	p.rounds = slices.DeleteFunc(p.rounds, round.isEmpty)
}

// replyOrAwaitProof sends r. If r needs ownership of a shared log, r waits for the next round.
func (m *Machine) replyOrAwaitProof(r Reply, needsOwnership bool) {
	if m.cfg.Shared && needsOwnership {
		m.proofs.next.replies = append(m.proofs.next.replies, r)
		return
	}
	m.reply(r)
}

// onOwnershipConfirmed releases the effects of a round and of all earlier rounds.
func (m *Machine) onOwnershipConfirmed(no uint64) {
	for p := &m.proofs; len(p.rounds) > 0 && p.rounds[0].no <= no; {
		r := p.rounds[0]
		p.rounds = p.rounds[1:]
		for _, id := range r.ids {
			if t := m.live[id]; t != nil {
				t.ownershipProven = true
				m.tryImplicitCommit(t)
			}
		}
		for _, reply := range r.replies {
			if reply.Lock == nil {
				m.reply(reply)
				continue
			}
			m.locks.Refresh(locktable.ReqID(reply.Req), *reply.Lock)
			m.flushLocks()
		}
		m.ready.Notes = append(m.ready.Notes, r.alarms...)
	}
}
