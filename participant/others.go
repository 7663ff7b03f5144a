package participant

import (
	"context"

	"github.com/gavel-tx/gavel/txn"
)

// Confirmer is implemented by resources that two coordinators of one log can reach, such as one on
// the original of a volume and one on its snapshot.
type Confirmer interface {
	// Confirm returns nil if no newer epoch of the log had taken the resource over at some moment
	// after the call began. It changes no branch, and may be called concurrently. The error is
	// ErrFenced or ErrNotResolver if another process has taken over, and wraps
	// errors.ErrUnsupported if the resource cannot tell.
	Confirm(ctx context.Context, f txn.Fence) error
}

// LogLister is implemented by resources that see which other logs work there. A coordinator does
// not know their transactions, so a read could show half of one.
type LogLister interface {
	// ListLogs returns the other logs, as of a moment after the call began. It changes nothing, and
	// may be called concurrently. The error is ErrFenced if a newer epoch of the caller's log works
	// there, and wraps errors.ErrUnsupported if the resource cannot tell.
	ListLogs(ctx context.Context, f txn.Fence) (Logs, error)
}

// Releaser is implemented by resources that keep a session for each log that they serve.
type Releaser interface {
	// Release ends the sessions of a log whose coordinator has gone, so other logs no longer see
	// it. The log's next call opens them again.
	Release(log txn.LogID)
}

// Logs are the other logs that work at a resource.
type Logs struct {
	// Others are in the order of their ids.
	Others []OtherLog
	// Arrivals is never zero. It differs from that of an earlier answer if a log may have begun to
	// finish branches since, even one that has left again.
	Arrivals uint64
}

// OtherLog is a log with a session or a prepared branch at a resource.
type OtherLog struct {
	Log                 txn.LogID
	Connected, Prepared bool
}

// History is the past of a resource that has failed over.
type History struct {
	// Forks have, for each earlier timeline, the position at which the history left it.
	Forks []txn.Position
	// Unread says why the forks cannot be read, and what allows it. It is empty if they were read.
	Unread string
}
