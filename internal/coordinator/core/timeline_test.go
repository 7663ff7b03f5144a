package core

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// story is what operators see of a transaction, one step a line, in milliseconds.
func (d *driver) story(id txn.ID) string {
	all, _ := d.core.Details(txn.Result{ID: id, Outcome: txn.OutcomeCommitted,
		Age: txn.Nanoseconds(int64(d.now))})
	var lines []string
	for _, s := range all.Steps {
		line := fmt.Sprintf("%d %s %d+%d", s.Branch, strings.ToLower(s.Kind.String()),
			s.Start.Milliseconds(), s.Took.Milliseconds())
		if s.Tries > 1 {
			line += fmt.Sprintf(" %d tries", s.Tries)
		}
		if s.Running {
			line += " running"
		}
		lines = append(lines, strings.TrimSpace(line+" "+s.Error))
	}
	return strings.Join(lines, "\n")
}

// votes are Yes votes of all branches, with times.
func (d *driver) votes(id txn.ID, working, preparing int64) (votes []txn.BranchVote) {
	for i, resource := range []string{"a", "b"} {
		votes = append(votes, txn.BranchVote{Branch: txn.BranchNo(i + 1), Vote: txn.VoteYes,
			Evidence: txn.Evidence{Identity: txn.Identity{System: uint64(resource[0]), Database: 1},
				Position: txn.Position{Timeline: 1, LSN: 100}, XID: 9},
			Working:   txn.Nanoseconds(working * 1e6),
			Preparing: txn.Nanoseconds(preparing * int64(i+1) * 1e6)})
	}
	return votes
}

func TestTimelineHasEveryStep(t *testing.T) {
	d := newDriver(t, 1)
	id := d.begin("a", "b")
	late := []*Call{}
	d.late = func(call *Call) bool {
		if call.What == Commit {
			late = append(late, call)
		}
		return call.What == Commit
	}
	d.now += 20e6
	d.core.Tick(d.now)
	r := txn.CommitRequest{ID: id, Votes: d.votes(id, 12, 3)}
	d.core.Request(protocol.Commit{Request: r})
	if _, err := d.core.Work(); err != nil {
		t.Fatal(err)
	}
	d.now += 4e6
	d.core.Tick(d.now)
	d.run()
	d.core.Request(protocol.Commit{Request: r})
	d.now += 5e6
	d.core.Tick(d.now)
	for _, call := range late {
		d.core.Answered(call, d.answer(call))
	}
	const want = `1 work 2+12
2 work 2+12
1 prepare 14+3
2 prepare 14+6
0 decision 20+4
1 commit 24+5
2 commit 24+5`
	if got := d.story(id); got != want {
		t.Errorf("while it runs:\n%s\nwant\n%s", got, want)
	}
	d.run()
	if d.core.machine.Runs(id) {
		t.Fatal("the transaction still runs")
	}
	if got := d.story(id); got != want {
		t.Errorf("after its end:\n%s\nwant\n%s", got, want)
	}
	all, begun := d.core.Details(txn.Result{ID: id, Outcome: txn.OutcomeCommitted})
	if len(all.Branches) != 2 || all.Age != txn.Nanoseconds(29e6) || begun != 0 {
		t.Errorf("begun at %d: %+v", begun, all.Result)
	}
}

// TestStepsStartAfterTheBegin: work before the coordinator received Begin moves the beginning, and
// keeps its place before the prepare.
func TestStepsStartAfterTheBegin(t *testing.T) {
	d := newDriver(t, 1)
	id := d.begin("a", "b")
	d.now += 5e6
	d.core.Tick(d.now)
	d.core.Request(protocol.Commit{Request: txn.CommitRequest{ID: id, Votes: d.votes(id, 12, 3)}})
	const want = "1 work 0+12\n2 work 0+12\n1 prepare 12+3\n2 prepare 12+6"
	if got := d.story(id); got != want {
		t.Errorf("%s\nwant\n%s", got, want)
	}
}

// TestVotesAreTimedOnce: a client sends its votes again and again while it waits for the outcome.
func TestVotesAreTimedOnce(t *testing.T) {
	d := newDriver(t, 1)
	id := d.begin("a", "b")
	d.core.startWriteSteps([]protocol.Append{
		{Index: 1 << 40, Record: protocol.IntentRecord{ID: id}}})
	for range 100 {
		d.core.recordClientSteps(txn.CommitRequest{ID: id, Votes: d.votes(id, 12, 3)})
	}
	if n := len(d.core.ensureTimeline(id).steps); n != 5 {
		t.Errorf("%d steps: %s", n, d.story(id))
	}
}

// TestTimelineSumsUpTries: a resource that is away for an hour leaves no entry for each try.
func TestTimelineSumsUpTries(t *testing.T) {
	d := newDriver(t, 1)
	away := true
	d.bend = func(call *Call, a *Answer) {
		if away && call.Resource == "b" && call.What == Commit {
			*a = Answer{Err: errors.New("connection refused " + strings.Repeat("!", 1000))}
		}
	}
	id := d.begin("a", "b")
	d.core.Request(protocol.Commit{Request: txn.CommitRequest{ID: id, Votes: d.votes(id, 0, 0)}})
	for range 3600 {
		d.tick(1e9)
	}
	if n := len(d.core.timelines.running[id].steps); n != 2+maxTrySteps {
		t.Errorf("%d steps: %s", n, d.story(id))
	}
	away = false
	d.tick(5e9)
	all, _ := d.core.Details(txn.Result{ID: id, Outcome: txn.OutcomeCommitted})
	n := len(all.Steps)
	if n != 3+maxTrySteps {
		t.Fatalf("%d steps: %s", n, d.story(id))
	}
	sum, last := all.Steps[n-2], all.Steps[n-1]
	if sum.Tries < 500 || sum.Took.Minutes() < 59 || len(sum.Error) != maxErrorLen ||
		last.Error != "" || last.Kind != txn.StepCommit {
		t.Errorf("the last steps are %+v and %+v", sum, last)
	}
}

// TestTimelinesAreBounded: what has ended leaves the memory, the slow and the failed last, and
// orphans never enter it.
func TestTimelinesAreBounded(t *testing.T) {
	d := newDriver(t, 1)
	d.core.cfg.Slow = 1e9
	id := func(n int) txn.ID { return txn.NewID(7, txn.Seq(n)) }
	end := func(n, branches int, outcome txn.Outcome) {
		d.core.archiveTimeline(&txn.Result{ID: id(n), Outcome: outcome,
			Branches: make([]txn.BranchStatus, branches)})
	}
	known := func(n int) bool {
		all, _ := d.core.Details(txn.Result{ID: id(n), Outcome: txn.OutcomeCommitted})
		failed, _ := d.core.Details(txn.Result{ID: id(n), Outcome: txn.OutcomeRolledBack})
		return len(all.Branches)+len(failed.Branches) > 0
	}
	end(1, 2, txn.OutcomeRolledBack)
	end(2, 2, txn.OutcomeCommitted)
	for n := range maxEnded {
		end(3+n, 2, txn.OutcomeCommitted)
	}
	if !known(1) || known(2) || !known(3) || !known(2+maxEnded) {
		t.Errorf("known: failed %t, old %t, first %t, last %t", known(1), known(2), known(3),
			known(2+maxEnded))
	}
	for n := range maxEnded {
		end(20_000+n, txn.MaxBranches, txn.OutcomeCommitted)
	}
	kept := 0
	for _, p := range d.core.timelines.recent.entries {
		if p.result != nil {
			kept += len(p.result.Branches)
		}
	}
	if kept > maxEndedBranches || kept < maxEndedBranches-txn.MaxBranches || !known(29_999) {
		t.Errorf("%d branches are in memory", kept)
	}
	if d.core.ensureTimeline(id(40_000)) != nil || len(d.core.timelines.running) != 0 {
		t.Errorf("transactions that do not run have timelines: %v", d.core.timelines.running)
	}
}

func TestTruncateErrorKeepsWholeCharacters(t *testing.T) {
	want := strings.Repeat("a", maxErrorLen-1)
	if got := truncateError(want + "é"); got != want {
		t.Errorf("got %q", got)
	}
}
