package remote

import (
	"context"
	"fmt"
	"slices"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire"
	"github.com/gavel-tx/gavel/txn"
)

// checkReads is what an older coordinator cannot do.
const checkReads = "check consistent reads"

// StartRead returns the token with which a client reads several databases as they were at one
// moment: see coordinator.Coordinator.StartRead. Nothing lasting has happened after an error.
func (c *Client) StartRead(ctx context.Context, r txn.ReadStart) (token string, err error) {
	err = c.ask(ctx, func(ctx context.Context) error {
		a, err := c.calls.service.StartRead(ctx,
			&gavelv1.StartReadRequest{Resources: slices.Clone(r.Resources), Hold: r.Hold})
		token = a.GetToken()
		return tooOld(err, checkReads)
	})
	if err != nil {
		return "", fmt.Errorf("client/remote: start a read: %w", err)
	}
	return token, nil
}

// CheckRead returns the resources whose snapshots have to be opened again, or none if the snapshots
// belong together. After any error they may not.
func (c *Client) CheckRead(ctx context.Context, r txn.ReadCheck) (behind []string, err error) {
	request := wire.EncodeReadCheck(r)
	err = c.ask(ctx, func(ctx context.Context) error {
		a, err := c.calls.service.CheckRead(ctx, request)
		behind = a.GetBehind()
		return tooOld(err, checkReads)
	})
	if err != nil {
		return nil, fmt.Errorf("client/remote: check a read: %w", err)
	}
	return behind, nil
}
