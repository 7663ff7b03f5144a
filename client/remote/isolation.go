package remote

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// OpenSnapshots returns a lease on consistent snapshots: see coordinator.Coordinator.OpenSnapshots.
// If a response is lost, its lease expires.
func (c *Client) OpenSnapshots(
	ctx context.Context, r txn.SnapshotRequest,
) (lease txn.SnapshotLease, err error) {
	request := &gavelv1.OpenSnapshotsRequest{Resources: slices.Clone(r.Resources),
		Level: gavelv1.SnapshotLevel(r.Level), Timeout: durationpb.New(r.Timeout)}
	var response *gavelv1.OpenSnapshotsResponse
	err = c.retry(ctx, func(ctx context.Context) (err error) {
		call := &gavelv1.SessionCall{
			Call: &gavelv1.SessionCall_OpenSnapshots{OpenSnapshots: request}}
		response, err = dispatchCall(ctx, c.dispatcher, call, request,
			c.dispatcher.service.OpenSnapshots, (*gavelv1.SessionAnswer).GetOpenSnapshots)
		return err
	})
	if err != nil {
		return lease, fmt.Errorf("client/remote: open snapshots: %w", err)
	}
	lease.ID = response.GetLease()
	for _, s := range response.GetSnapshots() {
		lease.Snapshots = append(lease.Snapshots,
			txn.ExportedSnapshot{Name: s.GetName(), Text: s.GetText()})
	}
	return lease, nil
}

// ReleaseSnapshots ends a lease. It makes one attempt, and the lease expires if that attempt fails.
func (c *Client) ReleaseSnapshots(ctx context.Context, lease string) {
	request := &gavelv1.ReleaseSnapshotsRequest{Lease: lease}
	call := &gavelv1.SessionCall{
		Call: &gavelv1.SessionCall_ReleaseSnapshots{ReleaseSnapshots: request}}
	_, _ = dispatchCall(ctx, c.dispatcher, call, request,
		c.dispatcher.service.ReleaseSnapshots, (*gavelv1.SessionAnswer).GetReleaseSnapshots)
}

// ValidateBranch validates a serializable branch that is not prepared: see
// coordinator.Coordinator.ValidateBranch. After an error, the branch is not validated.
func (c *Client) ValidateBranch(ctx context.Context, resource, mark string) error {
	request := &gavelv1.ValidateBranchRequest{Resource: resource, Mark: mark}
	err := c.retry(ctx, func(ctx context.Context) error {
		call := &gavelv1.SessionCall{
			Call: &gavelv1.SessionCall_ValidateBranch{ValidateBranch: request}}
		_, err := dispatchCall(ctx, c.dispatcher, call, request,
			c.dispatcher.service.ValidateBranch, (*gavelv1.SessionAnswer).GetValidateBranch)
		return err
	})
	if err != nil {
		return fmt.Errorf("client/remote: validate a branch: %w", err)
	}
	return nil
}
