package server

import (
	"context"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire"
	"github.com/gavel-tx/gavel/txn"
)

// GroupRunner lets concurrent requests of ExecuteTransaction share transactions.
type GroupRunner interface {
	// Run runs a valid request whose resources allow SQL. Begin is what would begin it alone. The
	// transaction is committed if the error is nil. A *wire.OutcomeError has another outcome, a
	// *txn.Refusal means that this call has changed nothing, and any other error leaves that open.
	// Calls are concurrent.
	Run(
		ctx context.Context, r *gavelv1.ExecuteTransactionRequest, begin txn.BeginRequest,
	) (*gavelv1.ExecuteTransactionResponse, error)
}

// executeInGroup never runs a request alone instead: its idempotency key would be kept in another
// place than that of its repetition.
func (s *Server) executeInGroup(
	ctx context.Context, r *gavelv1.ExecuteTransactionRequest, begin txn.BeginRequest,
) (*gavelv1.ExecuteTransactionResponse, error) {
	if s.options.Groups == nil {
		return nil, wire.Status(invalid("group", "must not be set: this coordinator has no groups"))
	}
	response, err := s.options.Groups.Run(ctx, r, begin)
	return response, wire.Status(err)
}
