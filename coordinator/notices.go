package coordinator

import (
	"context"
	"fmt"
	"strings"

	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
)

// Notices returns problems that may need an operator and belong to no transaction in
// [Coordinator.List]. There is one message for each resource and cause.
func (c *Coordinator) Notices(ctx context.Context) ([]string, error) {
	status, err := c.Resources(ctx)
	if err != nil {
		return nil, err
	}
	var all, replaced []string
	for _, r := range status {
		if r.IsReplaced {
			replaced = append(replaced, r.Name)
		}
		if r.Err != nil {
			why := strings.TrimPrefix(r.Err.Error(), "resource "+r.Name+": ")
			all = append(all, fmt.Sprintf("%s is not available: %s", r.Name, why))
		}
		if r.Loss != "" {
			all = append(all, fmt.Sprintf("%s: %s; run: %s", r.Name, r.Loss,
				core.LossRepair(r.Name)))
		}
		if r.Undecided > 0 {
			all = append(all, fmt.Sprintf("%s: prepared branches of an adopted log without a "+
				"decision: %d. They keep their locks until an operator ends them: %s",
				r.Name, r.Undecided, formatLeftover(r)))
		}
		if r.Blocked > 0 {
			all = append(all, fmt.Sprintf("%s: prepared branches that cannot be finished: %d. %s",
				r.Name, r.Blocked, r.Why))
		}
	}
	for _, name := range replaced {
		all = append(all, fmt.Sprintf("%s is another database: %s; run: %s", name,
			shell.AcceptIdentityCondition, shell.Join(shell.AcceptIdentity(replaced)...)))
	}
	return all, nil
}

// formatLeftover names the transactions of undecided branches, and the command for the first.
func formatLeftover(r ResourceStatus) string {
	var all []string
	for _, id := range r.Leftover {
		all = append(all, id.String())
	}
	if r.Undecided > len(all) {
		all = append(all, "and others that gavel recover lists")
	}
	text := strings.Join(all, ", ")
	if len(r.Leftover) > 0 {
		text += "; run: gavel tx resolve " + all[0] + " --commit --dry-run  # or --abort"
	}
	return text
}
