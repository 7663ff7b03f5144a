package participant

import (
	"context"

	"github.com/gavel-tx/gavel/txn"
)

// Pinger is implemented by resources behind a network. It lets the coordinator distinguish a slow
// call from a lost route. Without it, the coordinator waits until its listings time out.
type Pinger interface {
	// Ping returns nil if the resource responds, even if the resource is too busy for other calls.
	// It changes no branch, and may be called concurrently. It must not queue behind other calls.
	// While an earlier Ping is running, it must try a new connection.
	Ping(ctx context.Context, f txn.Fence) error
}
