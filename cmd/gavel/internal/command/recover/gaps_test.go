package recover

import (
	"testing"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

func TestRecordsMustReachTheBackup(t *testing.T) {
	for name, c := range map[string]struct {
		record      protocol.Record
		oldest      txn.Standing
		voted, now  uint32
		wantsReason bool
	}{
		"whole log":          {protocol.OpenRecord{Epoch: 1}, txn.StandingRolledBack, 1, 2, false},
		"oldest is lost":     {nil, txn.StandingRolledBack, 1, 2, true},
		"oldest is unknown":  {nil, txn.StandingGone, 1, 2, true},
		"oldest in backup":   {nil, txn.StandingCommitted, 1, 2, false},
		"oldest after fork":  {nil, txn.StandingCommitted, 2, 2, true},
		"no timelines":       {nil, txn.StandingCommitted, 0, 0, false},
		"adopted":            {protocol.AdoptedRecord{}, txn.StandingCommitted, 1, 1, true},
		"adopted, then fork": {protocol.AdoptedRecord{}, txn.StandingCommitted, 1, 2, false},
	} {
		log := coverage{hasSnapshot: true, oldest: txn.NewID(7, 1)}
		log.addRecord(c.record, false)
		log.addFinding(log.oldest, txn.Evidence{Position: txn.Position{Timeline: c.voted}},
			participant.Finding{Standing: c.oldest,
				Evidence: txn.Evidence{Position: txn.Position{Timeline: c.now}}})
		if gaps := log.findGaps(); len(gaps) > 0 != c.wantsReason {
			t.Errorf("%s: the gaps are %q", name, gaps)
		}
	}
}
