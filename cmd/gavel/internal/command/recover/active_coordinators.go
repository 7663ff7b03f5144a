package recover

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// idleThreshold is after how long a coordinator that has not called a participant counts as
	// stopped. It calls each second, unless its --sweep says otherwise.
	idleThreshold = 5 * time.Second
	// pollInterval is how often participants are asked whether they were called again.
	pollInterval = 250 * time.Millisecond
)

// isActive reports whether a coordinator may still work: it holds the resolver lock, or
// has called a participant a moment ago.
func isActive(w coordinator.Working) bool { return w.Session != "" || w.Idle < idleThreshold }

// findActiveCoordinators finds the coordinators that still work on one of some logs, as far as the
// resources that answer can tell. If one has called a participant lately, it waits until that is
// called again, or has not been for long enough.
func findActiveCoordinators(
	ctx context.Context, resources []coordinator.Resource, logs []txn.LogID,
) (active []coordinator.Working, err error) {
	type place struct {
		resource string
		log      txn.LogID
	}
	before := map[place]time.Duration{}
	err = pause.Until(ctx, pollInterval, func() (bool, error) {
		all, _ := coordinator.FindWorking(ctx, resources)
		unsure := false
		for _, w := range all {
			p := place{w.Resource, w.Log}
			last, seen := before[p]
			before[p] = w.Idle
			switch {
			case !slices.Contains(logs, w.Log) || !isActive(w):
			case w.Session != "" || seen && w.Idle < last:
				active = append(active, w)
			default:
				unsure = true
			}
		}
		return len(active) > 0 || !unsure, nil
	})
	return active, err
}

// describeCoordinators tells operators how a resource knows of coordinators, in one clause for
// each.
func describeCoordinators(active []coordinator.Working) string {
	all := make([]string, len(active))
	for i, w := range active {
		if w.Session != "" {
			all[i] = fmt.Sprintf("epoch %d has the right to finish branches at %s (%s)", w.Epoch,
				w.Resource, w.Session)
		} else {
			all[i] = fmt.Sprintf("epoch %d called %s %s ago", w.Epoch, w.Resource,
				w.Idle.Round(100*time.Millisecond))
		}
	}
	return strings.Join(all, ", ")
}

// activeCoordinatorError refuses to act in place of coordinators that still work.
func activeCoordinatorError(active []coordinator.Working, hint string) error {
	return &exit.Error{Code: exit.Refused,
		What: fmt.Sprintf("a coordinator still works on log %s: %s", active[0].Log,
			describeCoordinators(active)),
		Data: "Nothing was changed. That coordinator knows how its transactions end, and the " +
			"databases cannot prove it for all of them.",
		Do: "Let it end them: gavel tx ls names those that are left. Stop it, then run this " +
			"again.\nIf its machine is gone, and only the session is left, end the session." +
			hint}
}
