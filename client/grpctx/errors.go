package grpctx

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/callfields"
	"github.com/gavel-tx/gavel/txn"
)

// ErrNoVotes is wrapped by the error of a call whose response lacks the service's votes. The
// service's work may not be part of the transaction, so the transaction rolls back.
var ErrNoVotes = errors.New("grpctx: the answer came without the votes of the service; give its " +
	"grpc.Server the interceptors UnaryServer and StreamServer of grpctx, or its connect " +
	"handlers that of connecttx, or make the call with client.Detach")

// callKind describes this protocol to the shared code in package callfields.
func callKind() callfields.Kind {
	return callfields.Kind{
		Name: "grpctx", NoVotes: ErrNoVotes,
		Instead: "it has httptx.Handler, whose callers use httptx.Transport; give its " +
			"grpc.Server the interceptors UnaryServer and StreamServer of grpctx, or its " +
			"connect handlers that of connecttx",
		Error: func(code callfields.Code, err error) error {
			return &callError{status.New(codes.Code(code), err.Error()), err}
		},
	}
}

// keepStatus makes gRPC send the status that a handler's function has returned to InTx. InTx wraps
// the status, and gRPC would replace its message with the text of the wrapper. If the handler has
// wrapped the error again, the handler's text is sent as usual.
func keepStatus(err error) error {
	aborted, ok := err.(*client.AbortedError)
	if ok && aborted.Cause == txn.CauseClient {
		if s, isStatus := status.FromError(aborted.Err); isStatus && s.Code() != codes.OK {
			return &callError{s, err}
		}
	}
	return err
}

// callError attaches a gRPC status to an error.
type callError struct {
	status *status.Status
	err    error
}

func (e *callError) Error() string { return e.err.Error() }
func (e *callError) Unwrap() error { return e.err }

// GRPCStatus returns the status that gRPC sends if a handler returns the error.
func (e *callError) GRPCStatus() *status.Status { return e.status }
