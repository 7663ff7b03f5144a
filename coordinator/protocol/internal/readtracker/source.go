package readtracker

import "github.com/gavel-tx/gavel/txn"

// Instant is a point on the coordinator's monotonic clock, or a duration, in nanoseconds.
type Instant int64

// ReqID ties a Reply to its call.
type ReqID uint64

// RM is the number of a resource.
type RM uint16

// Env is the coordinator's state for one call. The tracker does not retain it.
type Env struct {
	Source

	Now Instant
	// Tokens include the log and the epoch, because each epoch restarts the count of moments.
	Log   txn.LogID
	Epoch txn.Epoch
}

// Source describes the transactions and resources of the coordinator as they are now. Its methods
// change nothing.
type Source interface {
	// TransactionIDs lists the transactions in memory, and possibly ended ones. Do not modify it.
	TransactionIDs() []txn.ID
	// Transaction describes a transaction, and appends its branches to buf. It returns the zero
	// value if the transaction is not in memory.
	Transaction(id txn.ID, buf []Branch) Transaction
	// Resource describes a resource whose snapshots can be compared. For any other resource it
	// returns a refusal about the given field of the request.
	Resource(field, name string) (Resource, error)
	// CheckFullHold returns a refusal if the names omit a PostgreSQL resource, or if the state of
	// such a resource rules out a consistent restore point.
	CheckFullHold(names []string) error
}

// Resource is a database, with the newest timeline on which it was seen.
type Resource struct {
	RM       RM
	Identity txn.Identity
	Timeline uint32
}

// Transaction is the tracker's view of a transaction.
type Transaction struct {
	Phase Phase
	State txn.State
	// HasUnlistedCommit: the delegate committed before this epoch, at an unrecorded resource.
	HasUnlistedCommit bool
	// IsResumed: an earlier epoch began the transaction.
	IsResumed bool
	// InPhaseTwo: the COMMIT messages were sent.
	InPhaseTwo bool
	Branches   []Branch
}

// Phase is how much of a transaction a snapshot may show.
type Phase uint8

// The phases.
const (
	// Invisible: no branch is committed, or the transaction has ended.
	Invisible Phase = iota
	// Delegated: resources decide, and the transaction may be committed already.
	Delegated
	// Committing: the transaction is decided, and its branches are being committed.
	Committing
)

// Branch is the tracker's view of a branch.
type Branch struct {
	No       txn.BranchNo
	RM       RM
	Resource string
	State    txn.BranchState
	Evidence txn.Evidence
	// Decides: the branch's resource decides the transaction.
	Decides bool
}
