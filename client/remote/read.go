package remote

import (
	"context"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// StartRead returns the token with which a client reads several databases as they were at one
// moment: see coordinator.Coordinator.StartRead. A failed call has no lasting effect.
func (c *Client) StartRead(ctx context.Context, r txn.ReadStart) (token string, err error) {
	err = c.retry(ctx, func(ctx context.Context) error {
		resp, err := c.dispatcher.service.StartRead(ctx,
			&gavelv1.StartReadRequest{Resources: slices.Clone(r.Resources), Hold: r.Hold})
		token = resp.GetToken()
		return err
	})
	if err != nil {
		return "", fmt.Errorf("client/remote: start a read: %w", err)
	}
	return token, nil
}

// CheckRead returns the resources whose snapshots have to be opened again, or none if the snapshots
// are mutually consistent. After an error, do not rely on the snapshots.
func (c *Client) CheckRead(ctx context.Context, r txn.ReadCheck) (behind []string, err error) {
	request := wire.EncodeReadCheck(r)
	err = c.retry(ctx, func(ctx context.Context) error {
		resp, err := c.dispatcher.service.CheckRead(ctx, request)
		behind = resp.GetBehind()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("client/remote: check a read: %w", err)
	}
	return behind, nil
}
