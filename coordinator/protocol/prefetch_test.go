package protocol

import (
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

func beginAhead(m *Machine) txn.ID {
	m.Step(Begin{Req: 1, Request: txn.BeginRequest{Resources: []string{"a", "b"}, Ahead: true}})
	return m.Ready().Replies[0].Begun.ID
}

// TestUnusedLeavesNoTrace: what was begun ahead and not used ends without a message to its
// resources, a record, or a note.
func TestUnusedLeavesNoTrace(t *testing.T) {
	m, _ := newTestMachine(t, Config{})
	id := beginAhead(m)
	m.Step(Rollback{Req: 2, ID: id, Unused: true})
	r := m.Ready()
	if len(r.Replies) != 1 || r.Replies[0].Err != nil ||
		r.Replies[0].Result.Outcome != txn.OutcomeRolledBack {
		t.Errorf("the answer is %+v", r.Replies)
	}
	if len(r.Messages)+len(r.Notes)+len(r.Appends) != 0 || m.Active() != 0 || len(m.live) != 0 {
		t.Errorf("%d run; %+v", m.Active(), r)
	}
	checkCounts(t, m)
	m.Step(Commit{Req: 3, Request: txn.CommitRequest{ID: id,
		Votes: []txn.BranchVote{yes(1), yes(2)}}})
	if r := m.Ready().Replies; len(r) != 1 || r[0].Result.Outcome != txn.OutcomeRolledBack {
		t.Errorf("a commit that comes later is answered with %+v", r)
	}
}

// TestUnusedComesTooLate: whoever has used a transaction cannot say any more that it is unused. The
// intent in the log would have a later epoch commit branches that this one has forgotten.
func TestUnusedComesTooLate(t *testing.T) {
	uses := map[string]func(*Machine, txn.ID){
		"enlisted": func(m *Machine, id txn.ID) {
			m.Step(Begin{Req: 2, Request: txn.BeginRequest{ID: id, Resources: []string{"a"}}})
		},
		"announced": func(m *Machine, id txn.ID) {
			m.Step(Commit{Req: 2, Request: txn.CommitRequest{ID: id, Intent: true,
				Ack: txn.AckDecided}})
		},
		"deciding": func(m *Machine, id txn.ID) {
			m.Step(Commit{Req: 2, Request: txn.CommitRequest{ID: id,
				Votes: []txn.BranchVote{yes(1), yes(2)}}})
		},
		"begun by need": func(*Machine, txn.ID) {},
	}
	for name, use := range uses {
		t.Run(name, func(t *testing.T) {
			m, h := newTestMachine(t, Config{})
			id := beginAhead(m)
			if name == "begun by need" {
				id = begin(m, "a", "b")
			}
			use(m, id)
			m.Step(Rollback{Req: 3, ID: id, Unused: true})
			m.Step(Commit{Req: 4, Request: txn.CommitRequest{ID: id, Ack: txn.AckDecided,
				Votes: []txn.BranchVote{yes(1), yes(2)}}})
			h.ready()
			h.persist()
			if r := m.knownResult(id); r == nil || r.Outcome != txn.OutcomeCommitted {
				t.Errorf("it is %+v", r)
			}
		})
	}
}

// TestAheadCountsFromItsUse: how long a transaction took does not include the time for which it was
// in stock.
func TestAheadCountsFromItsUse(t *testing.T) {
	m, _ := newTestMachine(t, Config{})
	id := beginAhead(m)
	m.Step(Tick{Now: 400})
	votes := []txn.BranchVote{yes(1), yes(2)}
	votes[1].Working, votes[1].Preparing = 100, 50
	m.Step(Commit{Req: 2, Request: txn.CommitRequest{ID: id, Votes: votes}})
	if r := m.knownResult(id); r.Age != 150 {
		t.Errorf("its age is %v", r.Age)
	}
}

// TestAheadLeavesRoom: transactions that are not needed yet take at most a quarter of what may run.
func TestAheadLeavesRoom(t *testing.T) {
	m, _ := newTestMachine(t, Config{MaxActive: 8})
	for i := range 3 {
		m.Step(Begin{Req: 1, Request: txn.BeginRequest{Resources: []string{"a"}, Ahead: true}})
		r := m.Ready().Replies[0]
		if refused := txn.ReasonOf(r.Err) == txn.ReasonOverloaded; refused != (i == 2) {
			t.Errorf("number %d: %v", i, r.Err)
		}
	}
	begin(m, "a", "b")
}

func TestExpiredPrefetchFailsOnlyIfItWasUsed(t *testing.T) {
	m, _ := newTestMachine(t, Config{DefaultTimeout: second})
	id := beginAhead(m)
	m.Step(Tick{Now: m.now + second})
	if r := m.Ready(); len(r.Notes)+len(r.Messages) != 0 || m.Active() != 0 {
		t.Errorf("at the deadline, %d run: %+v", m.Active(), r)
	}
	checkCounts(t, m)
	for _, wantNotes := range []int{1, 0} {
		m.Step(Commit{Req: 3, Request: txn.CommitRequest{ID: id,
			Votes: []txn.BranchVote{yes(1), yes(2)}}})
		r := m.Ready()
		if len(r.Notes) != wantNotes || r.Replies[0].Result.Cause != txn.CauseExpired {
			t.Errorf("a late commit: %+v, want %d notes and a timeout", r, wantNotes)
		}
	}
}

func TestExpiredPrefetchWithPreparedBranchIsRolledBack(t *testing.T) {
	m, _ := newTestMachine(t, Config{DefaultTimeout: second})
	id := beginAhead(m)
	m.Step(Swept{RM: 1, Identity: m.resources[0].Identity,
		Names: []SweptName{{Name: txn.NameOf(id, 1), Ours: true}}})
	m.Step(Tick{Now: m.now + second})
	if r := m.Ready(); len(r.Messages) != 2 || r.Messages[0].Act != ActRollback {
		t.Errorf("at the deadline: %+v", r)
	}
}
