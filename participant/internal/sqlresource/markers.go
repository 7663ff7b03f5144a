package sqlresource

import (
	"fmt"
	"slices"
	"sync"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// MarkerCursor lets successive listings cover more than participant.MaxMarkers markers. The zero
// value is ready, and it is safe for concurrent use.
type MarkerCursor struct {
	mu sync.Mutex
	// last is the last marker of the previous listing if that listing was full, and otherwise zero.
	last txn.ID
}

// Start returns the lowest sequence number of the next listing.
func (c *MarkerCursor) Start(log txn.LogID) txn.Seq {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last.Log() != log || c.last.Seq() >= txn.MaxSeq {
		return 1
	}
	return c.last.Seq() + 1
}

// Advance records the sorted result of a listing.
func (c *MarkerCursor) Advance(ids []txn.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = txn.ID{}
	if len(ids) == participant.MaxMarkers {
		c.last = ids[len(ids)-1]
	}
}

// OfLog returns a new slice with the IDs that belong to a log.
func OfLog(ids []txn.ID, log txn.LogID) []txn.ID {
	return slices.DeleteFunc(slices.Clone(ids), func(id txn.ID) bool { return id.Log() != log })
}

// Decided returns the finding for a durable marker. An abort marker has no decision.
func Decided(isAbort bool, decision []byte) participant.Finding {
	if isAbort {
		return participant.Finding{Standing: txn.StandingRolledBack,
			Reason: "its marker says that it never commits"}
	}
	votes, err := txn.ParseDecision(decision)
	if err != nil {
		return participant.Finding{Standing: txn.StandingHeld,
			Reason: fmt.Sprintf("its marker cannot be read: %v", err)}
	}
	return participant.Finding{Standing: txn.StandingCommitted, Votes: votes}
}
