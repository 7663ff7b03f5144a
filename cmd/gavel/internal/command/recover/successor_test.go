package recover

import (
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

func TestOnlyAnAcceptedSuccessorProvesALoss(t *testing.T) {
	primary, successor := txn.Identity{System: 1, Database: 7}, txn.Identity{System: 2, Database: 7}
	for registered, missing := range map[txn.Identity]int{primary: 0, successor: 1} {
		c := newComparison(restoredOptions{name: "a", limit: 10}, nil)
		c.registered = registered
		c.countFinding(loss{ID: txn.NewID(7, 1)}, txn.Evidence{Identity: primary},
			participant.Finding{Standing: txn.StandingRolledBack,
				Evidence: txn.Evidence{Identity: successor}})
		if got := c.result(); len(got.Missing) != missing || got.Unknown != 1-missing {
			t.Errorf("with %s registered, %d are missing and %d unknown", registered,
				len(got.Missing), got.Unknown)
		}
	}
}
