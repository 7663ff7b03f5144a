package client

import (
	"context"

	"github.com/gavel-tx/gavel/txn"
)

// Peers lists a transaction's current branches and calls. A branch uses it to diagnose lock waits.
type Peers struct {
	// ID is the transaction, or zero if the coordinator has not assigned an id.
	ID txn.ID
	// Branches lists the branches that this process has opened. Some may have ended.
	Branches []Branch
	// Calling reports whether another process is working for the transaction.
	Calling bool
}

// PeersFrom returns the branches of ctx's transaction. It sends nothing and does not wait. Without
// a transaction there are none.
func PeersFrom(ctx context.Context) (p Peers) {
	t := txFrom(ctx)
	if t == nil {
		return p
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	p.ID, p.Calling = t.registrar.txID(), t.mu.pendingCalls > 0
	for _, e := range t.mu.entries {
		select {
		case <-e.ready:
			if e.err == nil {
				p.Branches = append(p.Branches, e.branch)
			}
		default:
		}
	}
	return p
}
