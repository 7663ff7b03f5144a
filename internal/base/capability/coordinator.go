package capability

import (
	"context"
	"iter"

	"github.com/gavel-tx/gavel/txn"
)

// Coordinator has all the private interfaces that package server looks for.
type Coordinator interface {
	AuditWriter
	ClientTracker
	CommitAwaiter
	CommitHolder
	DeadlockDetector
	DetailsProvider
	EpochProvider
	EventSource
	FailureCounter
	Isolator
	NoticeProvider
	Prefetcher
	ReadChecker
}

// AuditWriter is a coordinator that records the actions of other programs.
type AuditWriter interface {
	// Audit returns nil when the entry is durable.
	Audit(context.Context, txn.AuditEntry) error
}

// ClientTracker is a coordinator that detects dead clients.
type ClientTracker interface {
	// TrackClient records the start of a KeepAlive call. The result records its end.
	TrackClient(client string) (end func(isBroken bool), err error)
}

// CommitAwaiter is a coordinator that supports read committed across databases.
type CommitAwaiter interface {
	// AwaitCommits returns when the database of a branch has caught up.
	AwaitCommits(context.Context, txn.Barrier) error
}

// CommitHolder is a coordinator that delays commits while an operator writes restore points.
type CommitHolder interface {
	// StartHold returns the token of a hold of all PostgreSQL resources.
	StartHold(ctx context.Context, databases []txn.Snapshot) (token string, err error)
	// ConfirmHold ends the hold. It returns an error unless the hold was effective until now.
	ConfirmHold(ctx context.Context, token string) (txn.LogID, error)
}

// DeadlockDetector is a coordinator that finds deadlocks across databases.
type DeadlockDetector interface {
	// AwaitDeadlock returns the deadlock in which the transaction is the victim, or nil.
	AwaitDeadlock(context.Context, txn.LockWait) (*txn.Deadlock, error)
}

// DetailsProvider is a coordinator that has diagnostic details about transactions.
type DetailsProvider interface {
	// Details returns the current state of a transaction, with diagnostics for operators.
	Details(context.Context, txn.ID) (txn.Details, error)
}

// EventSource is a coordinator whose transactions can be watched.
type EventSource interface {
	// Watch yields events until ctx is done. A slow reader does not block the coordinator. An error
	// ends the sequence.
	Watch(ctx context.Context, r txn.ListRequest, token string) iter.Seq2[txn.Events, error]
}

// FailureCounter is a coordinator that counts the failures that clients report.
type FailureCounter interface {
	// ReportFailures counts a report. Nothing is durable.
	ReportFailures(context.Context, txn.FailureReport) error
}

// Isolator is a coordinator that exports snapshots and validates serializable branches.
type Isolator interface {
	// OpenSnapshots returns a lease on consistent snapshots.
	OpenSnapshots(context.Context, txn.SnapshotRequest) (txn.SnapshotLease, error)
	// ReleaseSnapshots ends a lease.
	ReleaseSnapshots(ctx context.Context, lease string)
	// ValidateBranch validates a branch that is not prepared.
	ValidateBranch(ctx context.Context, resource, mark string) error
}

// NoticeProvider is a coordinator that reports other conditions that need an operator.
type NoticeProvider interface {
	// Notices returns one line for each condition.
	Notices(context.Context) ([]string, error)
}

// Prefetcher is a coordinator that supports txn.BeginRequest.Ahead.
type Prefetcher interface {
	// Unused discards a prefetched transaction that the client did not use.
	Unused(context.Context, txn.ID) (txn.Result, error)
}

// ReadChecker is a coordinator that checks whether snapshots of several databases are consistent.
type ReadChecker interface {
	// StartRead returns the token of a read.
	StartRead(context.Context, txn.ReadStart) (token string, err error)
	// CheckRead returns the resources whose snapshots have to be opened again.
	CheckRead(context.Context, txn.ReadCheck) (behind []string, err error)
}

// EpochProvider is a coordinator whose epoch can fence SQL sessions.
type EpochProvider interface {
	// Epoch returns the current epoch, or 0 if it is unknown.
	Epoch() txn.Epoch
}
