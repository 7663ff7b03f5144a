package recover

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// TestTheComparisonNeedsTime: the time limit of the command is no fault of the resource.
func TestTheComparisonNeedsTime(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	dir := t.TempDir() + "/log"
	err := txlog.Init(vfs.OS(), dir, 7, txlog.InitOptions{SegmentSize: txlog.MinSegmentSize})
	if err != nil {
		t.Fatal(err)
	}
	c := newComparison(restoredOptions{name: "b", limit: 10}, late{})
	c.names[1], c.names[2] = "a", "b"
	c.snapshotCommits[txn.NewID(7, 1)] = protocol.CommitRecord{ID: txn.NewID(7, 1),
		Branches: []protocol.CommitBranch{{Branch: 1, RM: 1}, {Branch: 2, RM: 2}}}
	store, err := logstore.Open(ctx, dir, logstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	err = c.scanLog(ctx, logSource{at: dir, store: store})
	if said := exit.Classify(err); !strings.Contains(said.Do, "longer --timeout") {
		t.Errorf("%+v", said)
	}
}

// late is a database that does not answer in time.
type late struct{}

func (late) Recall(ctx context.Context, _ []participant.Branch) ([]participant.Finding, error) {
	<-ctx.Done()
	return nil, fmt.Errorf("late: %w", ctx.Err())
}

// empty is a database that lost everything, and notes what it was asked for.
type empty struct{ asked []participant.Branch }

func (e *empty) Recall(
	_ context.Context, b []participant.Branch,
) ([]participant.Finding, error) {
	e.asked = append(e.asked, b...)
	found := make([]participant.Finding, len(b))
	for i := range found {
		found[i].Standing = txn.StandingRolledBack
	}
	return found, nil
}

// TestTheLogIsCompared: each transaction that b shares with another resource is asked about once,
// whatever plan decided it and wherever the log has it.
func TestTheLogIsCompared(t *testing.T) {
	const a, b = protocol.RM(1), protocol.RM(2)
	id := func(n txn.Seq) txn.ID { return txn.NewID(7, n) }
	branch := func(no txn.BranchNo, rm protocol.RM) protocol.CommitBranch {
		return protocol.CommitBranch{Branch: no, RM: rm, Evidence: txn.Evidence{XID: uint64(no)}}
	}
	commit := func(n txn.Seq, branches ...protocol.CommitBranch) protocol.CommitRecord {
		return protocol.CommitRecord{ID: id(n), Plan: txn.PlanClassic, Branches: branches}
	}
	both := []protocol.CommitBranch{branch(1, a), branch(2, b)}
	started := time.Date(2026, 12, 24, 14, 2, 0, 0, time.UTC)
	db := &empty{}
	c := newComparison(restoredOptions{name: "b", limit: 10}, db)
	c.clock.coarse = true
	for i, r := range []protocol.Record{
		protocol.ResourceRecord{RM: a, Name: "a"}, protocol.ResourceRecord{RM: b, Name: "b"},
		commit(1, both...), commit(2, both...), // the snapshot ends here
		protocol.OpenRecord{Epoch: 3, Wall: started.UnixNano()},
		commit(2, both...),
		commit(3, branch(1, b)), commit(4, branch(1, a)),
		protocol.MarkRecord{Uptime: protocol.Instant(time.Minute), Next: 9},
		protocol.DelegateRecord{ID: id(5), Branches: []protocol.CommitBranch{branch(2, b),
			branch(1, a)}},
		protocol.CommitRecord{ID: id(5), Plan: txn.PlanDelegate,
			Branches: []protocol.CommitBranch{branch(1, a)}},
		protocol.OperatorRecord{ID: id(5), Action: protocol.ActionForget, Reason: "paid by hand"},
	} {
		err := c.handleEntry(t.Context(),
			txlog.Entry{Record: record.Encode(nil, r), FromSnapshot: i < 4})
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := c.flushRemaining(t.Context()); err != nil {
		t.Fatal(err)
	}
	got := c.result()
	want := []loss{{ID: id(2), Time: started},
		{ID: id(5), Time: started.Add(time.Minute), Closed: "paid by hand"}, {ID: id(1)}}
	if len(got.Missing) != len(want) || len(db.asked) != len(want) || !got.Since.Equal(started) {
		t.Fatalf("%+v, asked for %v", got, db.asked)
	}
	for i, w := range want {
		m := got.Missing[i]
		if m.ID != w.ID || !m.Time.Equal(w.Time) || m.Closed != w.Closed || len(m.Others) != 1 ||
			m.Others[0] != "a" || db.asked[i].Name != txn.NameOf(w.ID, 2) {
			t.Errorf("%d: %+v, asked for %v", i, m, db.asked[i])
		}
	}
}
