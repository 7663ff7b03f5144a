//go:build soak

package isolation_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/integration/isolation/cycles"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// openChosenStage makes the database a the operator's delegate. Its server has slots for readers.
func openChosenStage(t *testing.T) *stage {
	r := installLists(t, rig.DatabaseConfig{}, "b")
	rig.Must(t, r.Databases[0].Choose(t.Context()))
	s := openStageAt(t, r)
	s.isChosen = true
	return s
}

// TestEachLevelHoldsWithAChosenDelegate omits the stale read, whose hold would also keep the
// delegate's vote back.
func TestEachLevelHoldsWithAChosenDelegate(t *testing.T) {
	all := slices.DeleteFunc(scenarios(), func(sc scenario) bool {
		return sc.anomaly == cycles.Stale
	})
	checkScenarios(t, openChosenStage(t), all)
}

func TestRandomWritersWithAChosenDelegate(t *testing.T) {
	checkRandomWriters(t, openChosenStage(t))
}

// TestReadsWithAChosenDelegate adds up the balances under load. The delegate's
// changes are visible first, so a read without the coordinator's check would find a wrong sum.
func TestReadsWithAChosenDelegate(t *testing.T) {
	ctx, r := t.Context(), rig.New(t, rig.Config{
		Databases: []rig.DatabaseConfig{{Private: true}, {}}})
	rig.Must(t, r.Databases[0].ChooseWithoutSlots(ctx))
	c, err := r.OpenEmbedded(ctx)
	rig.Must(t, err)
	rig.Must(t, rig.AwaitResources(ctx, c, r.Names()...))
	sdk := client.New(c.Coordinator)
	transfers := r.StartLoad(ctx, sdk, 3, nil, []client.Option{client.Ack(txn.AckDecided)})
	defer transfers.Stop()
	for _, level := range []client.Level{client.RepeatableRead, client.Strict} {
		reads, first := 0, r.Ledger.Commits()
		testmain.Await(t, fmt.Sprint("reads at ", level), func() bool {
			if err := checkSum(ctx, r, sdk, level); !errors.Is(err, client.ErrLocalCommits) {
				rig.Must(t, err)
				reads++
			}
			return reads >= 100 && r.Ledger.Commits() >= first+100
		})
	}
	transfers.Stop()
	rig.Must(t, r.Audit(ctx, c))
}
