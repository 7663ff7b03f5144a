package protocol

import "github.com/gavel-tx/gavel/txn"

// Abandon stops the wait for the client of a transaction, which seems to be dead. Like a timeout,
// it is safe even if the client lives: a delegate that has committed still decides. It has no
// effect after the client has sent its votes, because the commit no longer needs the client.
type Abandon struct {
	ID     txn.ID
	Reason string
}

func (e Abandon) step(m *Machine) {
	if t := m.live[e.ID]; t != nil && t.awaitsClient() {
		// The SQLSTATE makes the retry loops of clients and frameworks run the work again.
		m.abort(t, abortReason{cause: txn.CauseClientLost, reason: truncateReason(e.Reason),
			sqlState: txn.SerializationFailure})
	}
}

func (t *transaction) awaitsClient() bool { return t.isUndecided() && t.voteDeadline == 0 }

// ClientWait is a transaction that waits for the votes of its client.
type ClientWait struct {
	ID txn.ID
	// Client and Address come from the txn.BeginRequest.
	Client, Address string
	Age             Instant
	// CanBlock means that the transaction holds something that outlives its client's sessions: a
	// prepared branch, a branch in another process, a named lock or an idempotency key.
	CanBlock bool
}

// ClientWaits returns the waits for the selected clients, in no particular order.
func (m *Machine) ClientWaits(isSelected func(client string) bool) (waits []ClientWait) {
	for _, t := range m.live {
		if t.client != "" && t.awaitsClient() && isSelected(t.client) {
			waits = append(waits, ClientWait{ID: t.id, Client: t.client, Address: t.clientAddress,
				Age:      m.now - t.begun,
				CanBlock: t.wasListed || t.hasParts() || m.locks.HasLocks(t.id) || !t.key.IsZero()})
		}
	}
	return waits
}

// DescribeClient returns the address of a running transaction's client, and the time at which the
// transaction expires. The deadline is zero once the transaction is decided.
func (m *Machine) DescribeClient(id txn.ID) (address string, deadline Instant) {
	switch t := m.live[id]; {
	case t == nil:
		return "", 0
	case t.isUndecided():
		return t.clientAddress, t.deadline
	default:
		return t.clientAddress, 0
	}
}
