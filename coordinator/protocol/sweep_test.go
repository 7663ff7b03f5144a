package protocol

import (
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

func TestSweepRepeatsOnlyAnUnprovenCommit(t *testing.T) {
	for _, isProven := range []bool{false, true} {
		m, r := beginWithPart(t, Config{Grace: second})
		r.Attached = nil
		stepDurably(m, Commit{Req: 2, Request: r})
		ev := r.Votes[0].Evidence
		listing := Swept{RM: 1, Identity: ev.Identity, Position: ev.Position,
			Names: []SweptName{{Name: txn.NameOf(r.ID, 1), Ours: true}}}
		m.Step(listing)
		m.Step(Tick{Now: 2 * second})
		m.Step(listing)
		if isProven {
			m.Step(Finished{ID: r.ID, Branch: 1, RM: 1, Act: ActCommit,
				Standing: txn.StandingCommitted})
		}
		if got := m.Ready().Messages; (len(got) == 0) != isProven {
			t.Errorf("proven %t: messages %+v", isProven, got)
		}
	}
}
