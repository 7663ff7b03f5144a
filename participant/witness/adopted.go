package witness

import (
	"context"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// finalFenceMaxAge is the interval at which the final fence of a replaced log is stored again. A
// failover or a restore of the witness's database may have lost the fence.
const finalFenceMaxAge = time.Minute

// storedFinalFence is a member's acknowledgement of a final fence.
type storedFinalFence struct {
	response participant.Witnessed
	storedAt time.Time
}

// storeFinalFence returns the call that fences a replaced log. The owner repeats the call before
// each update of its own position, so a member that was down gets the fence when it returns.
func storeFinalFence(f txn.Fence) memberCall {
	return func(ctx context.Context, m *member) (participant.Witnessed, error) {
		if last, ok := m.finalFences[f.Log]; ok && time.Since(last.storedAt) < finalFenceMaxAge {
			return last.response, nil
		}
		seen, err := m.witness.RaiseWitness(ctx, f)
		if err == nil {
			m.finalFences[f.Log] = storedFinalFence{seen, time.Now()}
		}
		return seen, err
	}
}
