package participant

import (
	"context"

	"github.com/gavel-tx/gavel/txn"
)

// Confirmer is implemented by resources that two coordinators of the same log can reach, for
// example when a second coordinator runs on a snapshot of the log's volume.
type Confirmer interface {
	// Confirm returns nil if the caller's epoch was still the newest at some moment during the
	// call. It changes no branch and is safe for concurrent use. The error is ErrFenced or
	// ErrNotResolver if another process has taken over. It wraps errors.ErrUnsupported if the
	// resource cannot check the epoch.
	Confirm(ctx context.Context, f txn.Fence) error
}

// LogLister is implemented by resources that can list the other logs that use them. A coordinator
// does not know the transactions of other logs, so a read could see them partly committed.
type LogLister interface {
	// ListLogs returns the other logs, as of a moment after the call began. It changes nothing, and
	// may be called concurrently. The error is ErrFenced if a newer epoch of the caller's log uses
	// the resource, and wraps errors.ErrUnsupported if the resource cannot list logs.
	ListLogs(ctx context.Context, f txn.Fence) (Logs, error)
}

// Releaser is implemented by resources that keep a session for each log that they serve.
type Releaser interface {
	// Release closes the sessions of a log whose coordinator has stopped, so other coordinators no
	// longer see that log. The log's next call reopens the sessions.
	// Release may be called repeatedly.
	Release(log txn.LogID)
}

// Logs describes the other logs that use a resource.
type Logs struct {
	// Others is sorted by log ID.
	Others []OtherLog
	// Arrivals changes between two calls if a log may have started to finish branches in between,
	// even if that log has disconnected again. It is never zero.
	Arrivals uint64
}

// OtherLog is a log with a session or a prepared branch at a resource.
type OtherLog struct {
	Log                 txn.LogID
	Connected, Prepared bool
}

// History is the timeline history of a resource that has failed over.
type History struct {
	// Forks holds, for each earlier timeline, the position at which the next timeline branched off.
	Forks []txn.Position
	// Unread explains why Forks could not be read and how to fix that. It is empty on success.
	Unread string
}
