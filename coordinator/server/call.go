package server

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire"
)

// invokeCall runs a session call like a unary gRPC call: it applies the interceptor and converts an
// error to a status.
func (s *Server) invokeCall(ctx context.Context, call *gavelv1.SessionCall) *gavelv1.SessionAnswer {
	method, request := unpackCall(call)
	info := &grpc.UnaryServerInfo{Server: s, FullMethod: method}
	response, err := s.options.Interceptor(ctx, request, info, s.dispatchRequest)
	answer := &gavelv1.SessionAnswer{Id: call.GetId()}
	if err != nil {
		answer.Answer = &gavelv1.SessionAnswer_Status{Status: wire.EncodeSessionStatus(err)}
		return answer
	}
	switch r := response.(type) {
	case *gavelv1.BeginTransactionResponse:
		answer.Answer = &gavelv1.SessionAnswer_Begin{Begin: r}
	case *gavelv1.EnlistBranchResponse:
		answer.Answer = &gavelv1.SessionAnswer_Enlist{Enlist: r}
	case *gavelv1.CommitTransactionResponse:
		answer.Answer = &gavelv1.SessionAnswer_Commit{Commit: r}
	case *gavelv1.RollbackTransactionResponse:
		answer.Answer = &gavelv1.SessionAnswer_Rollback{Rollback: r}
	case *gavelv1.GetTransactionResponse:
		answer.Answer = &gavelv1.SessionAnswer_Get{Get: r}
	case *gavelv1.AwaitCommitsResponse:
		answer.Answer = &gavelv1.SessionAnswer_AwaitCommits{AwaitCommits: r}
	case *gavelv1.OpenSnapshotsResponse:
		answer.Answer = &gavelv1.SessionAnswer_OpenSnapshots{OpenSnapshots: r}
	case *gavelv1.ReleaseSnapshotsResponse:
		answer.Answer = &gavelv1.SessionAnswer_ReleaseSnapshots{ReleaseSnapshots: r}
	case *gavelv1.ValidateBranchResponse:
		answer.Answer = &gavelv1.SessionAnswer_ValidateBranch{ValidateBranch: r}
	}
	return answer
}

// unpackCall returns the method and the request of a call. The request is nil for an unknown
// method.
func unpackCall(call *gavelv1.SessionCall) (method string, request any) {
	switch c := call.GetCall().(type) {
	case *gavelv1.SessionCall_Begin:
		return gavelv1.TransactionService_BeginTransaction_FullMethodName, c.Begin
	case *gavelv1.SessionCall_Enlist:
		return gavelv1.TransactionService_EnlistBranch_FullMethodName, c.Enlist
	case *gavelv1.SessionCall_Commit:
		return gavelv1.TransactionService_CommitTransaction_FullMethodName, c.Commit
	case *gavelv1.SessionCall_Rollback:
		return gavelv1.TransactionService_RollbackTransaction_FullMethodName, c.Rollback
	case *gavelv1.SessionCall_Get:
		return gavelv1.TransactionService_GetTransaction_FullMethodName, c.Get
	case *gavelv1.SessionCall_AwaitCommits:
		return gavelv1.TransactionService_AwaitCommits_FullMethodName, c.AwaitCommits
	case *gavelv1.SessionCall_OpenSnapshots:
		return gavelv1.TransactionService_OpenSnapshots_FullMethodName, c.OpenSnapshots
	case *gavelv1.SessionCall_ReleaseSnapshots:
		return gavelv1.TransactionService_ReleaseSnapshots_FullMethodName, c.ReleaseSnapshots
	case *gavelv1.SessionCall_ValidateBranch:
		return gavelv1.TransactionService_ValidateBranch_FullMethodName, c.ValidateBranch
	}
	return gavelv1.TransactionService_Session_FullMethodName, nil
}

// dispatchRequest runs the method that a request belongs to.
func (s *Server) dispatchRequest(ctx context.Context, request any) (any, error) {
	switch r := request.(type) {
	case *gavelv1.BeginTransactionRequest:
		return s.BeginTransaction(ctx, r)
	case *gavelv1.EnlistBranchRequest:
		return s.EnlistBranch(ctx, r)
	case *gavelv1.CommitTransactionRequest:
		return s.CommitTransaction(ctx, r)
	case *gavelv1.RollbackTransactionRequest:
		return s.RollbackTransaction(ctx, r)
	case *gavelv1.GetTransactionRequest:
		return s.GetTransaction(ctx, r)
	case *gavelv1.AwaitCommitsRequest:
		return s.AwaitCommits(ctx, r)
	case *gavelv1.OpenSnapshotsRequest:
		return s.OpenSnapshots(ctx, r)
	case *gavelv1.ReleaseSnapshotsRequest:
		return s.ReleaseSnapshots(ctx, r)
	case *gavelv1.ValidateBranchRequest:
		return s.ValidateBranch(ctx, r)
	}
	return nil, status.Error(codes.Unimplemented, "this coordinator does not know the method of "+
		"the call; it may be older than the client")
}
