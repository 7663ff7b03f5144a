package scrape

import (
	"context"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
)

// appendOwner adds the owner of the shared log, if that is not the coordinator of the settings
// file, which is all[0]. If the log cannot be read, all[0] tells what is known.
func (c *Coordinators) appendOwner(
	ctx context.Context, all []*Client, creds reach.Credentials,
) []*Client {
	if all[0].Err == nil && all[0].Metrics.Sum("gavel_log_owner") == 1 {
		return all
	}
	at, err := c.target.FindOwnerHTTP(ctx, c.timeout)
	if err != nil || at.Addr == "" || at.Addr == all[0].Addr {
		return all
	}
	owner, err := c.newClient(at, creds)
	if err != nil {
		return all
	}
	owner.loadMetrics(ctx)
	return append(all, owner)
}
