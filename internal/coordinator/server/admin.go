package server

import (
	"context"
	"fmt"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// AdminService is the name of the operators' service in gRPC.
const AdminService = "gavel.v1.AdminService"

// Operated is a Coordinator that supports operator commands. It is safe for concurrent use.
type Operated interface {
	// Forget closes a heuristic transaction. The change is durable if the error is nil, and a retry
	// returns the same result. A *txn.Refusal explains why the transaction cannot be closed.
	Forget(context.Context, txn.ForgetRequest) (txn.Result, error)
	// Retry immediately resends the messages for a transaction's pending branches, and returns the
	// previous state. It changes no decision, so it is safe to call again.
	Retry(context.Context, txn.ID) (txn.Result, error)
	// Resolve forces the outcome of branches that recovery leaves to an operator. The request is
	// durable if the error is nil, except in a dry run.
	Resolve(context.Context, txn.ResolveRequest) (txn.Resolution, error)
}

// Admin implements AdminService.
type Admin struct {
	gavelv1.UnimplementedAdminServiceServer

	coordinator Operated
}

// Admin returns the AdminService for the coordinator, or nil if the coordinator is not [Operated].
func (s *Server) Admin() *Admin {
	if c, ok := s.coordinator.(Operated); ok {
		return &Admin{coordinator: c}
	}
	return nil
}

// maxOperatorLen limits an operator's self-reported name, in bytes.
const maxOperatorLen = 128

// ForgetTransaction implements the service.
func (a *Admin) ForgetTransaction(
	ctx context.Context, r *gavelv1.ForgetTransactionRequest,
) (*gavelv1.ForgetTransactionResponse, error) {
	id, err := parseID(r.GetTransactionId())
	if err != nil {
		return nil, wire.Status(err)
	}
	if ctx, err = operatorContext(ctx, r.GetOperator(), ""); err != nil {
		return nil, wire.Status(err)
	}
	closed, err := a.coordinator.Forget(ctx, txn.ForgetRequest{ID: id, Reason: r.GetReason(),
		Principal: describeCaller(ctx, r.GetOperator())})
	if err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.ForgetTransactionResponse{Transaction: wire.EncodeResult(closed)}, nil
}

// RetryTransaction implements the service.
func (a *Admin) RetryTransaction(
	ctx context.Context, r *gavelv1.RetryTransactionRequest,
) (*gavelv1.RetryTransactionResponse, error) {
	id, err := parseID(r.GetTransactionId())
	if err != nil {
		return nil, wire.Status(err)
	}
	if ctx, err = operatorContext(ctx, r.GetOperator(), r.GetReason()); err != nil {
		return nil, wire.Status(err)
	}
	before, err := a.coordinator.Retry(ctx, id)
	if err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.RetryTransactionResponse{Transaction: wire.EncodeResult(before)}, nil
}

func checkOperatorName(name string) error {
	if n := len(name); n > maxOperatorLen {
		return txn.Refusef(txn.ReasonInvalid, "operator", "must be at most %d bytes (got %d)",
			maxOperatorLen, n)
	}
	return nil
}

// describeCaller combines the caller's authenticated name with claimedName, which is unverified. If
// neither exists, it returns the client's address.
func describeCaller(ctx context.Context, claimedName string) string {
	if proven := coordinator.CallerOf(ctx).Name; proven != "" {
		if proven = wire.Cut(proven, txn.MaxReasonLen-maxOperatorLen-64); claimedName == "" {
			return proven
		}
		return fmt.Sprintf("%s (%s)", claimedName, proven)
	}
	p, ok := peer.FromContext(ctx)
	if !ok {
		return claimedName
	}
	if info, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(info.State.PeerCertificates) > 0 {
		name := wire.Cut(transport.Describe(info.State.PeerCertificates[0]),
			txn.MaxReasonLen-maxOperatorLen-64)
		if claimedName == "" {
			return "certificate " + name
		}
		return fmt.Sprintf("%s (certificate %s)", claimedName, name)
	}
	if claimedName == "" && p.Addr != nil {
		return p.Addr.String()
	}
	return claimedName
}
