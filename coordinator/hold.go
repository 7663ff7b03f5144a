package coordinator

import (
	"context"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// StartHold delays the commits at all PostgreSQL resources, so the caller can write a restore point
// at each server. It returns when no transaction is committed at only some of these resources. The
// hold lasts until [Coordinator.ConfirmHold], and at most one second. Nothing is written.
//
// Pass a snapshot of each PostgreSQL resource that is not read-only, from the session that will
// write the restore point. Only Resource, Identity and Timeline are used. For errors, see
// [Coordinator.StartRead].
func (c *Coordinator) StartHold(
	ctx context.Context, databases []txn.Snapshot,
) (token string, err error) {
	var names []string
	for _, d := range databases {
		if slices.Contains(names, d.Resource) {
			return "", txn.Refusef(txn.ReasonInvalid, "snapshots", "must name each resource once "+
				"(got %.80q twice)", d.Resource)
		}
		if err := c.checkConfigured(ctx, []string{d.Resource}); err != nil {
			return "", err
		}
		names = append(names, d.Resource)
	}
	if len(names) == 0 {
		return "", txn.Refusef(txn.ReasonInvalid, "snapshots", "must not be empty")
	}
	read, err := c.requestRead(ctx,
		protocol.StartHold{Databases: slices.Clone(databases), Until: c.deadlineOf(ctx)})
	return read.Token, err
}

// ConfirmHold ends a hold, and returns the id of the log. Success proves that the restore points
// written since StartHold are consistent, provided that their prepared branches are rolled back
// after a restore. After any error, discard the restore points. A token can be confirmed only once.
func (c *Coordinator) ConfirmHold(ctx context.Context, token string) (txn.LogID, error) {
	if _, err := c.requestRead(ctx, protocol.ConfirmHold{Token: token}); err != nil {
		return 0, err
	}
	return c.LogID(), nil
}
