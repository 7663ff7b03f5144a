package witness

import (
	"context"

	"github.com/gavel-tx/gavel/txn"
)

// Follow is [Group.Check] for the file alone. A standby calls it while it sees the log advance
// under an owner, because the owner already compares the log with the resources.
func (g *Group) Follow(ctx context.Context, f txn.Fence) error {
	if g.cfg.File == nil {
		return nil
	}
	return g.cfg.File.Hello(ctx, f)
}
