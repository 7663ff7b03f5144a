package core

import (
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// TestAnswerWaitsForConfirmation: with a log that cannot prove at once who owns it, a commit that
// follows from durable votes is acknowledged when the proof comes, and not before.
func TestAnswerWaitsForConfirmation(t *testing.T) {
	for _, silent := range []bool{false, true} {
		d := newDriver(t, 1)
		d.log.silent = silent
		id := d.begin("a", "b")
		d.core.Request(protocol.Commit{Request: txn.CommitRequest{ID: id, Intent: true}})
		d.run()
		position := txn.Position{Timeline: 1, LSN: 100}
		var votes []txn.BranchVote
		for i, name := range "ab" {
			votes = append(votes, txn.BranchVote{Branch: txn.BranchNo(i + 1), Vote: txn.VoteYes,
				Evidence: txn.Evidence{Identity: txn.Identity{System: uint64(name), Database: 1},
					Position: position, XID: 9}})
		}
		req := ReqOf(d.core.Request(protocol.Commit{Request: txn.CommitRequest{
			ID: id, Votes: votes, Ack: txn.AckDecided}}))
		answered := func() bool {
			w, err := d.core.Work()
			if err != nil {
				t.Fatal(err)
			}
			return slices.ContainsFunc(w.Replies, func(r protocol.Reply) bool {
				return r.Req == req && r.Err == nil && r.Result.Outcome == txn.OutcomeCommitted
			})
		}
		if got := answered(); got == silent || d.log.asked == 0 {
			t.Errorf("silent log %v: answered %v after round %d", silent, got, d.log.asked)
		}
		if !silent {
			continue
		}
		if d.core.Confirmed(d.log.asked); !answered() {
			t.Error("no answer after the confirmation")
		}
	}
}

// TestRegressionWaitsForConfirmation: the id may be one of the process that has taken the log over.
func TestRegressionWaitsForConfirmation(t *testing.T) {
	d := newDriver(t, 1)
	d.log.silent = true
	req := ReqOf(d.core.Request(protocol.Ask{ID: txn.NewID(d.log.ID(), txn.MaxSeq/2)}))
	answers := func() (n int) {
		w, err := d.core.Work()
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range w.Replies {
			if r.Req == req && txn.ReasonOf(r.Err) == txn.ReasonRegression {
				n++
			}
		}
		return n
	}
	if n := answers(); n != 0 || d.log.asked == 0 {
		t.Errorf("%d answers without a proof, after round %d", n, d.log.asked)
	}
	if d.core.Confirmed(d.log.asked); answers() != 1 {
		t.Error("no answer after the confirmation")
	}
}
