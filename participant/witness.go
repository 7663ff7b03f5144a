package participant

import (
	"context"

	"github.com/gavel-tx/gavel/txn"
)

// Witness is implemented by resources that can store a log's epoch and position. Package
// participant/witness uses them to detect an outdated copy of a log. The methods may be called
// concurrently, and wait for no branch. An error wraps errors.ErrUnsupported only if the resource
// has answered that it is not set up for this.
type Witness interface {
	// ReadWitness returns what the resource has stored for a log, as of a moment after the call
	// began. It changes nothing.
	ReadWitness(ctx context.Context, log txn.LogID) (Witnessed, error)
	// RaiseWitness stores f unless the stored epoch or the stored position is higher, in one atomic
	// step, and returns the stored fence, which is durable, also at a synchronous standby. After
	// an error it is unknown whether f was stored.
	RaiseWitness(ctx context.Context, f txn.Fence) (Witnessed, error)
}

// Witnessed is the response of a [Witness].
type Witnessed struct {
	// Fence is the epoch and position of the log. It is zero if the witness has never seen the log.
	Fence txn.Fence
	// HasLogs reports whether the witness has seen any log.
	HasLogs bool
	// Identity identifies the database that responded.
	Identity txn.Identity
}
