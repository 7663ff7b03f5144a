package checkup

import (
	"context"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/internal/logstore"
)

// CheckLoggedState reports what a running coordinator would: lost commits that no operator has
// acknowledged, and databases that differ from the registered databases. The text names a directory
// or a shared place. resources is the result of [CheckResources].
func CheckLoggedState(
	ctx context.Context, io ui.IO, text string, resources []Finding,
) (found []Finding) {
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
	var replaced []string
	for _, f := range resources {
		if state.IsReplaced(f.Subject, f.database) {
			replaced = append(replaced, f.Subject)
		}
	}
	for _, name := range replaced {
		found = append(found, Fail("log", shell.Join(shell.AcceptIdentity(replaced)...),
			"%s is another database: %s", name, shell.AcceptIdentityCondition))
	}
	return found
}
