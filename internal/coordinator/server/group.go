package server

import (
	"context"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// GroupRunner lets concurrent requests of ExecuteTransaction share transactions.
type GroupRunner interface {
	// Run runs a validated request whose resources allow SQL. begin is the request that would start
	// it as a separate transaction. A nil error means committed. A *wire.OutcomeError carries
	// another outcome, and a *txn.Refusal means that the call changed nothing. After any other
	// error the outcome is unknown. Run is called concurrently.
	Run(
		ctx context.Context, r *gavelv1.ExecuteTransactionRequest, begin txn.BeginRequest,
	) (*gavelv1.ExecuteTransactionResponse, error)
}

// executeInGroup never falls back to a separate transaction. That would store the idempotency key
// where a retry in a group would not find it.
func (s *Server) executeInGroup(
	ctx context.Context, r *gavelv1.ExecuteTransactionRequest, begin txn.BeginRequest,
) (*gavelv1.ExecuteTransactionResponse, error) {
	if s.options.Groups == nil {
		return nil, wire.Status(invalidField("group",
			"must not be set: this coordinator has no groups"))
	}
	response, err := s.options.Groups.Run(ctx, r, begin)
	return response, wire.Status(err)
}
