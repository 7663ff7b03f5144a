package txn

import "time"

// SnapshotLevel selects the guarantees of snapshots that the coordinator opens for its clients.
type SnapshotLevel uint8

// The snapshot levels. Import SnapshotSerializable at SERIALIZABLE, and the others at REPEATABLE
// READ.
const (
	// SnapshotRepeatableRead shows each global transaction completely or not at all.
	SnapshotRepeatableRead SnapshotLevel = iota + 1
	// SnapshotStrict shows all databases at one moment after the request.
	SnapshotStrict
	// SnapshotSerializable is for a serializable transaction that may write. It shows the global
	// transactions that were decided before some moment after the request.
	SnapshotSerializable
	// SnapshotSerializableReadOnly shows a prefix of the serial order of serializable transactions.
	// A transaction that only reads these snapshots needs no validation.
	SnapshotSerializableReadOnly
)

// SnapshotRequest asks the coordinator to open consistent snapshots.
type SnapshotRequest struct {
	// Resources names 1 to [MaxReadResources] PostgreSQL databases.
	Resources []string
	Level     SnapshotLevel
	// Timeout limits the lease. Defaults to [DefaultTimeout], which is also the longest lease.
	Timeout time.Duration
}

// SnapshotLease keeps snapshots importable until it is released or expires. The coordinator can
// revoke a lease after one second if other callers need its connections.
type SnapshotLease struct {
	ID string
	// Snapshots has one element for each resource, in the order of the request.
	Snapshots []ExportedSnapshot
}

// ExportedSnapshot is a snapshot that other sessions of its database can import.
type ExportedSnapshot struct {
	// Name is the argument of SET TRANSACTION SNAPSHOT.
	Name string
	// Text is the result of pg_current_snapshot(). Compare it after the import, because another
	// server can have a snapshot with the same name.
	Text string
}
