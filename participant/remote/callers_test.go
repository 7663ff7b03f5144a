package remote

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// TestLookShowsCallers: an operator sees which coordinators have called within a minute, and
// those of which the resource itself knows.
func TestLookShowsCallers(t *testing.T) {
	now := time.Unix(0, 0)
	known := participant.Coordinator{Log: 3, Epoch: 9, Session: "session 4711"}
	f := &fake{listing: participant.Listing{Coordinators: []participant.Coordinator{known}}}
	s, err := NewServer(Config{Resource: f, FenceFile: filepath.Join(t.TempDir(), "fences"),
		Now: func() time.Time { return now }})
	if err != nil {
		t.Fatal(err)
	}
	c := serve(t, s)
	for _, fence := range []txn.Fence{at(1, 1), {Log: 5, Epoch: 7}, at(2, 1)} {
		if _, err := c.Inquire(t.Context(), fence, nil); err != nil {
			t.Fatal(err)
		}
		now = now.Add(25 * time.Second)
	}
	looks := func(want ...participant.Coordinator) {
		t.Helper()
		l, err := c.List(t.Context(), txn.Fence{})
		if diff := cmp.Diff(append([]participant.Coordinator{known}, want...),
			l.Coordinators); err != nil || diff != "" {
			t.Errorf("%v %s", err, diff)
		}
	}
	second := participant.Coordinator{Log: testLog, Epoch: 2, Idle: 25 * time.Second}
	looks(participant.Coordinator{Log: 5, Epoch: 7, Idle: 50 * time.Second}, second)
	now = now.Add(25 * time.Second)
	second.Idle += 25 * time.Second
	looks(second)
	for log := range txn.LogID(2 * MaxLogs) {
		s.callers.recordCall(txn.Fence{Log: log + 1, Epoch: 1})
	}
	if len(s.callers.last) != MaxLogs {
		t.Errorf("%d logs are kept, want %d", len(s.callers.last), MaxLogs)
	}
}
