package branches

import (
	"context"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

// RunBeforeGrant calls check, or rolls back if the branch cannot commit. It releases the connection
// unless the Ending is Prepared.
func (b *Branch) RunBeforeGrant(ctx context.Context, check func() client.Ending) client.Ending {
	if b.close() != nil {
		return b.Finish(ctx, false)
	}
	e := check()
	if e.Standing != txn.StandingPrepared {
		b.ReleaseSession(true)
	}
	return e
}

// IsReader asks the database whether the branch has written nothing, whatever its statements were.
// After an error the result is false, and Prepare reports the failure.
func (b *Branch) IsReader(ctx context.Context) bool {
	isReader, err := b.Session.Reader(ctx, false)
	return isReader && err == nil
}
