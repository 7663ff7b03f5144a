package capability

import "github.com/gavel-tx/gavel/txn"

// KeepAliver is a client.Decider whose coordinator can outlive this process.
type KeepAliver interface {
	// KeepAlive shows the coordinator that the client with this id lives, until release is called.
	KeepAlive() (id string, release func())
}

// CommitQueuer is a client.Decider for which a call costs a round trip.
type CommitQueuer interface {
	// QueueCommit reports whether it has accepted r, which it sends without waiting.
	QueueCommit(r txn.CommitRequest) bool
}
