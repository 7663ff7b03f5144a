package grpctx

import (
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/callfields"
)

// withTxMetadata adds the transaction's id and deadline to the outgoing metadata.
func withTxMetadata(ctx context.Context, call *client.Call) context.Context {
	ctx = metadata.AppendToOutgoingContext(withoutTxMetadata(ctx),
		callfields.ID, call.ID().String())
	if left := callfields.Deadline(call.Remaining()); left != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, callfields.Expiry, left)
	}
	return ctx
}

// withoutTxMetadata removes transaction metadata that was copied from an incoming call. Otherwise
// the service would join a transaction without its client's knowledge.
func withoutTxMetadata(ctx context.Context) context.Context {
	md, ok := metadata.FromOutgoingContext(ctx)
	if !ok || len(md.Get(callfields.ID))+len(md.Get(callfields.Expiry)) == 0 {
		return ctx
	}
	md = md.Copy()
	md.Delete(callfields.ID)
	md.Delete(callfields.Expiry)
	return metadata.NewOutgoingContext(ctx, md)
}
