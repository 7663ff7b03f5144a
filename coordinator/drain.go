package coordinator

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/txn"
)

// Drain rejects new transactions, and waits until the running transactions finish or ctx is done.
// It does not wait for branches that need an operator. It also returns if only decided branches at
// unreachable or unconfigured resources remain. The server log reports those branches, and the next
// start finishes them. Drain calls [Coordinator.PrepareDrain].
//
// In the first seconds after [Open], Drain also waits until the orphans of earlier epochs are
// rolled back. So a short-lived program should call Drain before Close.
func (c *Coordinator) Drain(ctx context.Context) error {
	c.PrepareDrain()
	c.drained.Store(true)
	c.mailbox.put(input{do: func(l *loop) { l.core.Drain() }})
	tick := time.NewTicker(drainPollInterval)
	defer tick.Stop()
	for n := 1; ; n++ {
		// A transaction may have ended while its reply waits for a confirmation.
		active, err := queryCore(ctx, c, func(k *core.Core) int {
			return max(k.Machine().Active(), k.Waiting())
		})
		if err != nil {
			return err
		}
		if active == 0 {
			return c.awaitRecovery(ctx, tick.C)
		}
		// Scanning all transactions is expensive.
		if n%stuckCheckTicks == 0 {
			stuck, allStuck, err := c.findStuckBranches(ctx)
			if err != nil {
				return err
			}
			if allStuck {
				c.cfg.Logger.Warn("stopping with unfinished branches at resources that are not "+
					"available; the next start continues with them", "branches", stuck)
				return nil
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("coordinator: %d transactions still run: %w", active,
				context.Cause(ctx))
		}
	}
}

// PrepareDrain tells the coordinator that it will stop soon. From then on, it rolls back a
// transaction that holds nothing once its client has been absent for two seconds; see
// [Coordinator.TrackClient]. New transactions are still admitted. PrepareDrain does not block.
func (c *Coordinator) PrepareDrain() { c.stopsSoon.Store(true) }

// awaitRecovery waits for the first sweep. It returns nil if ctx is done, because all transactions
// have already finished.
func (c *Coordinator) awaitRecovery(ctx context.Context, tick <-chan time.Time) error {
	for ; ; <-tick {
		isPending, err := queryCore(ctx, c, core.ExpediteRecovery)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil || !isPending {
			return err
		}
	}
}

const (
	// drainPollInterval is how often Drain counts the running transactions.
	drainPollInterval = 20 * time.Millisecond
	// stuckCheckTicks is the number of polls between calls of findStuckBranches: one second.
	stuckCheckTicks = 50
)

// findStuckBranches reports whether all remaining branches are past their decision, and wait for an
// unreachable resource or an operator. It also returns the number of branches per resource.
func (c *Coordinator) findStuckBranches(
	ctx context.Context,
) (stuck string, allStuck bool, err error) {
	type place struct {
		resource string
		log      txn.LogID
	}
	places, count := map[place]bool{}, map[string]int{}
	var inDoubt []txn.ID
	for t, err := range c.scanTransactions(ctx, txn.ID{}, listPageSize) {
		switch {
		case err != nil:
			return "", false, err
		case t.State == txn.StateHeuristic:
			// A heuristic transaction needs an operator, and does not count as running.
			continue
		case isUndecided(t):
			return "", false, nil
		case t.State == txn.StateInDoubt:
			// An in-doubt transaction depends only on the branches that are being queried.
			inDoubt = append(inDoubt, t.ID)
			continue
		}
		for _, b := range t.Branches {
			switch {
			case !b.Pending():
				continue
			case !b.NeedsOperator:
				places[place{b.Resource, t.ID.Log()}] = true
			}
			count[b.Resource]++
		}
	}
	all, err := queryCore(ctx, c, func(k *core.Core) bool {
		for _, id := range inDoubt {
			waiting, held := k.Machine().Asked(id)
			if len(waiting)+len(held) == 0 {
				return false // The transaction was decided after the scan.
			}
			for _, name := range waiting {
				places[place{name, id.Log()}] = true
			}
			for _, name := range append(waiting, held...) {
				count[name]++
			}
		}
		for p := range places {
			if !k.Stuck(p.resource, p.log) {
				return false
			}
		}
		return true
	})
	return formatCounts(count), all && len(count) > 0, err
}

// isUndecided reports whether this coordinator has yet to decide t. Once a one-phase commit is
// sent, the resource decides.
func isUndecided(t txn.Result) bool {
	switch t.State {
	case txn.StateActive, txn.StatePreparing:
		return true
	case txn.StateDeciding:
		return t.Plan != txn.PlanOnePhase
	}
	return false
}

// formatCounts returns "a: 2, b: 1".
func formatCounts(count map[string]int) string {
	parts := make([]string, 0, len(count))
	for _, name := range slices.Sorted(maps.Keys(count)) {
		parts = append(parts, fmt.Sprintf("%s: %d", name, count[name]))
	}
	return strings.Join(parts, ", ")
}
