package participant

import (
	"context"

	"github.com/gavel-tx/gavel/txn"
)

// Isolator is implemented by resources that support snapshots and serializable transactions across
// databases. Its methods are safe for concurrent use, make nothing durable, and must not occupy the
// connections that finish branches. An error wraps errors.ErrUnsupported if the resource lacks the
// feature or is not set up for it. docs/internals/serializable.md has the design.
type Isolator interface {
	// ValidateMarks checks the branches that have inserted these marks, at most [MaxBatch]. A
	// branch is invalid if a prepared or committed transaction has overwritten data that the branch
	// read. The result is false for an invalid prepared branch, and for a mark that the running
	// server has not issued. An invalid branch that is not prepared fails at its COMMIT instead.
	//
	// A call without marks checks only the set-up. A single prepared name can stand for a branch
	// without a mark, which is valid if it is prepared and holds no predicate lock.
	ValidateMarks(ctx context.Context, marks []string) ([]bool, error)
	// OpenExporter waits for a connection. ctx applies only to this call.
	OpenExporter(ctx context.Context, level txn.SnapshotLevel) (Exporter, error)
}

// Exporter is a session that keeps one snapshot importable. Its calls must not overlap.
type Exporter interface {
	// Export replaces the previous snapshot with a new snapshot. After an error, call Close.
	Export(ctx context.Context) (Export, error)
	// Changed reports whether a transaction may have committed since the last Export.
	Changed(ctx context.Context) (bool, error)
	// Close ends the session's transaction. Sessions that have imported the snapshot keep it.
	Close()
}

// Export is the result of [Exporter.Export].
type Export struct {
	txn.ExportedSnapshot

	// Snapshot has an empty Resource.
	Snapshot txn.Snapshot
	// Prepared lists the branches that were prepared at a moment after the snapshot. It is set only
	// for txn.SnapshotSerializableReadOnly.
	Prepared []txn.Name
}
