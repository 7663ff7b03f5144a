package checkup

import (
	"context"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/core"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/logstore"
)

// CheckLostCommits names the lost commits that a log records and no operator has acknowledged. The
// text names a directory or a shared place.
func CheckLostCommits(ctx context.Context, io ui.IO, text string) (found []Finding) {
	var state *protocol.State
	err := place.Read(ctx, io, text, func(s logstore.Store) (err error) {
		state, _, err = coordinator.ReadStateFrom(ctx, s)
		return err
	})
	if err != nil {
		return []Finding{logErrorFinding("log", text, err)}
	}
	for name, loss := range state.Losses() {
		found = append(found, Fail("log", core.LossRepair(name), "%s: %s", name, loss))
	}
	return found
}
