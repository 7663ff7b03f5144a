package protocol

import (
	"math"
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// RM (resource manager) numbers a resource within one log, from 1. Records use it as a short name.
type RM uint16

// Record is a log record. Package internal/coordinator/record encodes and decodes it.
type Record interface {
	// apply adds the record to s, or returns an error if the record contradicts s.
	apply(s *State) error
}

// OpenRecord is the first record of an epoch. It identifies the process for operators.
type OpenRecord struct {
	Epoch   txn.Epoch
	Host    string
	PID     int
	Version string
	// Wall is the wall clock in Unix nanoseconds, for operators only.
	Wall int64
}

// RangeRecord sets the known range [Low, High) of sequences. High is raised before new sequences
// are issued, so a restart never reissues a sequence. Low is raised when outcomes expire.
type RangeRecord struct{ Low, High txn.Seq }

// ResourceRecord registers a resource, or changes what is known about it. It is durable before any
// commit names its RM.
type ResourceRecord struct {
	RM       RM
	Name     string
	Kind     string
	Identity txn.Identity
	Position txn.Position
}

// CommitRecord is the decision to commit. Its durability is the commit point. Only the branches it
// lists are ever committed.
type CommitRecord struct {
	ID        txn.ID
	Plan      txn.Plan
	Label     string
	Principal string
	Key       Key
	Branches  []CommitBranch
}

// CommitBranch is a branch that voted Yes, with the evidence of its vote.
type CommitBranch struct {
	Branch   txn.BranchNo
	RM       RM
	Evidence txn.Evidence
}

// OnePhaseRecord opens the one-phase plan: the only branch with work is about to commit without
// being prepared, and its resource decides. Until COMMIT or ABORT is recorded, the missing decision
// does not mean abort.
type OnePhaseRecord struct {
	ID        txn.ID
	Label     string
	Principal string
	Key       Key
	// Branch.Evidence holds the identity of the resource and its latest known position.
	Branch CommitBranch
}

// IntentRecord opens the parallel plan: the branches that it lists are being prepared, and the
// transaction is committed if all of them are. The evidence is the same as in OnePhaseRecord.
type IntentRecord struct {
	ID        txn.ID
	Label     string
	Principal string
	Key       Key
	Branches  []CommitBranch
}

// DelegateRecord opens the delegate plan: the first of its branches decides, and the others are
// being prepared. The evidence is the same as in OnePhaseRecord. A second record adds branches.
type DelegateRecord struct {
	ID        txn.ID
	Label     string
	Principal string
	Key       Key
	Branches  []CommitBranch
}

// AbortRecord records that a transaction with an opening record did not commit and never will.
type AbortRecord struct{ ID txn.ID }

// EndRecord records that all branches of these commits are proven finished. Recovery skips them.
type EndRecord struct{ IDs []txn.ID }

// HeuristicRecord records that a branch ended against the decision, or disappeared without proof.
// It is forced before the outcome is reported.
type HeuristicRecord struct {
	ID     txn.ID
	Branch txn.BranchNo
	RM     RM
	What   txn.BranchState
	// Wrote has bit n-1 set if branch n was not read-only. An abort has no other record that shows
	// how many branches were rolled back.
	Wrote  uint64
	Reason string
}

// KeptRecord records the final branch states of a heuristic transaction. It is durable before the
// low-water mark passes the transaction, and before an operator closes the transaction. Afterwards,
// resources no longer need to prove how the branches ended.
type KeptRecord struct {
	ID       txn.ID
	Branches []KeptBranch
}

// KeptBranch is a branch that was not read-only. RM is zero if the resource is unknown.
type KeptBranch struct {
	Branch txn.BranchNo
	RM     RM
	State  txn.BranchState
	Reason string
}

// OperatorRecord records an operator's action on a transaction. It is durable before the reply.
type OperatorRecord struct {
	ID     txn.ID
	Action OperatorAction
	// Principal names the operator, and Reason is in the operator's own words.
	Principal, Reason string
	// Wall is the wall clock in Unix nanoseconds, for operators only.
	Wall int64
	// Next is the first unissued sequence at the time of the action. The outcome of ID is retained
	// until the outcome of Next expires.
	Next txn.Seq
	// Before and After are the states of the transaction.
	Before, After txn.State
}

// OperatorAction is the action of an OperatorRecord.
type OperatorAction uint8

// ActionForget closes a heuristic transaction after an operator has dealt with its data.
const ActionForget OperatorAction = 1

// AdoptedRecord identifies a log whose decisions this log took over. Epoch and LSN show how far the
// adopted log was read, and form the fence under which its branches are finished.
type AdoptedRecord struct {
	Log   txn.LogID
	Epoch txn.Epoch
	LSN   uint64
}

// Fence returns the fence for finishing the branches of the adopted log. If that log still has a
// coordinator, that coordinator keeps its resolver lock, and the branches wait. Participants may
// also remember later epochs that were lost. If rollBack lists the log, an operator has confirmed
// that the log is gone, and the fence exceeds all of its epochs.
func (r AdoptedRecord) Fence(rollBack []txn.LogID) txn.Fence {
	if slices.Contains(rollBack, r.Log) {
		r = r.withMaxFence()
	}
	return txn.Fence{Log: r.Log, Epoch: r.Epoch, LSN: r.LSN}
}

// withMaxFence returns r with a fence above all epochs, for a log that is known to be gone.
func (r AdoptedRecord) withMaxFence() AdoptedRecord {
	return AdoptedRecord{Log: r.Log, Epoch: math.MaxUint32, LSN: math.MaxUint64}
}

// HoleRecord records that this log skips the sequences [From, To). Either an epoch skipped them at
// startup, or a listing showed some of them. If the log was restored from an older copy, lost
// epochs may have issued these sequences, so their outcomes stay unknown.
type HoleRecord struct{ From, To txn.Seq }

// MarkRecord records the next sequence at a given Uptime, the total running time of all epochs. All
// lower sequences began before that time. Retention is measured with these marks.
type MarkRecord struct {
	Uptime Instant
	Next   txn.Seq
}

// OutcomesRecord is the committed set of a snapshot: bit i of Bits stands for sequence First+i.
type OutcomesRecord struct {
	First txn.Seq
	Bits  []byte
}

// KeyRecord is one retained idempotency key of a snapshot.
type KeyRecord struct {
	Key Key
	ID  txn.ID
}

// TableRecord is a snapshot's reference to a table of retained keys.
type TableRecord struct {
	// Number identifies the table. A newer table has a higher number.
	Number uint64
	// Keys is the number of keys in the table.
	Keys uint64
	// Last is the highest transaction sequence in the table.
	Last txn.Seq
}

// transactionRecord is a record about one transaction.
type transactionRecord interface {
	Record
	transactionID() txn.ID
}

func (r CommitRecord) transactionID() txn.ID    { return r.ID }
func (r OnePhaseRecord) transactionID() txn.ID  { return r.ID }
func (r IntentRecord) transactionID() txn.ID    { return r.ID }
func (r DelegateRecord) transactionID() txn.ID  { return r.ID }
func (r AbortRecord) transactionID() txn.ID     { return r.ID }
func (r HeuristicRecord) transactionID() txn.ID { return r.ID }
func (r KeptRecord) transactionID() txn.ID      { return r.ID }
func (r OperatorRecord) transactionID() txn.ID  { return r.ID }

// Key is an idempotency key: the first 16 bytes of the SHA-256 of the key and of the request body.
// The zero Key means that the transaction has none.
type Key struct{ Hash, Body [16]byte }

// IsZero reports whether there is no key.
func (k Key) IsZero() bool { return k == Key{} }
