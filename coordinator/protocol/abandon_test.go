package protocol

import (
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

func TestAbandonHasNoEffectAfterTheVotes(t *testing.T) {
	for name, tc := range map[string]struct {
		request txn.CommitRequest
		want    txn.Outcome
	}{
		"intent":       {txn.CommitRequest{Intent: true}, txn.OutcomeRolledBack},
		"missing vote": {txn.CommitRequest{Votes: []txn.BranchVote{yes(1)}}, txn.OutcomeUnknown},
		"all votes": {txn.CommitRequest{Votes: []txn.BranchVote{yes(1), yes(2)}},
			txn.OutcomeCommitted},
	} {
		t.Run(name, func(t *testing.T) {
			m, h := newTestMachine(t, Config{})
			tc.request.ID = begin(m, "a", "b")
			m.Step(Commit{Req: 2, Request: tc.request})
			m.Step(Abandon{ID: tc.request.ID})
			h.ready()
			h.persist()
			if r := m.knownResult(tc.request.ID); r.Outcome != tc.want {
				t.Errorf("got %+v, want %v", r, tc.want)
			}
		})
	}
}
