package remote

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// dispatcher sends a Client's calls on the current session stream, or else as unary calls.
type dispatcher struct {
	service gavelv1.TransactionServiceClient
	// slots limits the calls in a session, so the coordinator never has to stop reading the stream.
	// If it stopped, it would not receive cancellations either.
	slots chan struct{}
	// renewsToken is true if the client uses [WithTokenSource].
	renewsToken bool
	// monitor is nil for a [Route].
	monitor *transport.Monitor
	// isInProcess is [Route.IsInProcess].
	isInProcess func() bool
	// ctx is the parent context of all streams. close cancels it with stop, and waits for wg.
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu struct {
		sync.Mutex
		// session is the current session, or nil at first. The next call replaces an ended session.
		session *session
		// unaryOnly is true if the coordinator does not support sessions, [WithSingleCalls] is set,
		// or the Client is closed.
		unaryOnly bool
	}
}

func newDispatcher(service gavelv1.TransactionServiceClient, unaryOnly bool) *dispatcher {
	d := &dispatcher{service: service, isInProcess: func() bool { return false },
		slots: make(chan struct{}, wire.MaxSessionCalls-2*wire.MaxSessionAhead)}
	d.ctx, d.stop = context.WithCancel(context.Background())
	d.mu.unaryOnly = unaryOnly
	return d
}

// close ends the session and its calls. Later calls are unary, and fail on the closed connection.
func (d *dispatcher) close() {
	d.drainPrefetched()
	d.disableSessions()
	d.stop()
	d.wg.Wait()
}

func (d *dispatcher) disableSessions() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.unaryOnly = true
}

func (d *dispatcher) begin(
	ctx context.Context, r *gavelv1.BeginTransactionRequest,
) (*gavelv1.BeginTransactionResponse, error) {
	call := &gavelv1.SessionCall{Call: &gavelv1.SessionCall_Begin{Begin: r}}
	return dispatchCall(ctx, d, call, r, d.service.BeginTransaction,
		(*gavelv1.SessionAnswer).GetBegin)
}

func (d *dispatcher) enlist(
	ctx context.Context, r *gavelv1.EnlistBranchRequest,
) (*gavelv1.EnlistBranchResponse, error) {
	call := &gavelv1.SessionCall{Call: &gavelv1.SessionCall_Enlist{Enlist: r}}
	return dispatchCall(ctx, d, call, r, d.service.EnlistBranch, (*gavelv1.SessionAnswer).GetEnlist)
}

func (d *dispatcher) commit(
	ctx context.Context, r *gavelv1.CommitTransactionRequest,
) (*gavelv1.CommitTransactionResponse, error) {
	call := &gavelv1.SessionCall{Call: &gavelv1.SessionCall_Commit{Commit: r}}
	return dispatchCall(ctx, d, call, r, d.service.CommitTransaction,
		(*gavelv1.SessionAnswer).GetCommit)
}

func (d *dispatcher) rollback(
	ctx context.Context, r *gavelv1.RollbackTransactionRequest,
) (*gavelv1.RollbackTransactionResponse, error) {
	call := &gavelv1.SessionCall{Call: &gavelv1.SessionCall_Rollback{Rollback: r}}
	return dispatchCall(ctx, d, call, r, d.service.RollbackTransaction,
		(*gavelv1.SessionAnswer).GetRollback)
}

func (d *dispatcher) getTransaction(
	ctx context.Context, r *gavelv1.GetTransactionRequest,
) (*gavelv1.GetTransactionResponse, error) {
	call := &gavelv1.SessionCall{Call: &gavelv1.SessionCall_Get{Get: r}}
	return dispatchCall(ctx, d, call, r, d.service.GetTransaction, (*gavelv1.SessionAnswer).GetGet)
}

// dispatchCall sends a call in the session if possible, or else with unary. The errors are the
// same.
func dispatchCall[Q proto.Message, R any](
	ctx context.Context, d *dispatcher, call *gavelv1.SessionCall, request Q,
	unary func(context.Context, Q, ...grpc.CallOption) (*R, error),
	read func(*gavelv1.SessionAnswer) *R,
) (*R, error) {
	if d.isInProcess() {
		return unary(transport.SendTrace(ctx), request)
	}
	call.Traceparent = txn.TraceOf(ctx).String()
	// Encode now: an unencodable request, such as invalid UTF-8, would break the shared stream.
	body, err := proto.Marshal(call)
	if err != nil {
		return nil, wire.Status(txn.Refusef(txn.ReasonInvalid, "",
			"the request cannot be sent: %v", err))
	}
	size := len(body)
	if size > wire.MaxSessionRequest {
		return unary(transport.SendTrace(ctx), request)
	}
	answer, err := d.callInSession(ctx, call, size)
	switch {
	case errors.Is(err, errNoSession):
		return unary(transport.SendTrace(ctx), request)
	case err != nil:
		return nil, err
	case answer.GetStatus() != nil:
		return nil, wire.DecodeSessionStatus(answer.GetStatus())
	}
	if r := read(answer); r != nil {
		return r, nil
	}
	return nil, &invalidResponse{fmt.Errorf("the answer belongs to another method: %T",
		answer.GetAnswer())}
}

func isValidUTF8(texts []string) bool {
	return !slices.ContainsFunc(texts, func(s string) bool { return !utf8.ValidString(s) })
}

// callInSession makes a call in the session and waits for its answer, or for the end of ctx.
func (d *dispatcher) callInSession(
	ctx context.Context, call *gavelv1.SessionCall, size int,
) (*gavelv1.SessionAnswer, error) {
	select {
	case d.slots <- struct{}{}:
		defer func() { <-d.slots }()
	case <-ctx.Done():
	}
	if err := ctx.Err(); err != nil {
		return nil, status.FromContextError(err).Err()
	}
	if deadline, ok := ctx.Deadline(); ok {
		call.Timeout = durationpb.New(time.Until(deadline))
	}
	pc := &pendingCall{call: call, size: size, done: make(chan reply, 1)}
	s := d.submit(pc)
	if s == nil {
		return nil, errNoSession
	}
	defer d.monitor.Watch(overdueAfter)()
	select {
	case r := <-pc.done:
		if d.renewsToken && isTokenRejected(r.answer) {
			// The call was rejected, so it is safe to resend as a unary call with the newest token.
			s.startDrain()
			return nil, errNoSession
		}
		if isFromStandby(r.answer) {
			s.startDrain() // A gRPC proxy leads only new streams to the owner.
		}
		return r.answer, r.err
	case <-ctx.Done():
		s.cancel(pc)
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}

func isFromStandby(a *gavelv1.SessionAnswer) bool {
	if a.GetStatus() == nil {
		return false
	}
	err := wire.TransactionError(wire.DecodeSessionStatus(a.GetStatus()))
	return txn.ReasonOf(err) == txn.ReasonStandby
}

// submit passes a call to the current session, or opens a new session. It returns nil if sessions
// are disabled.
func (d *dispatcher) submit(pc *pendingCall) *session {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.unaryOnly {
		return nil
	}
	if s := d.mu.session; s != nil && s.submit(pc) {
		return s
	}
	s := newSession(d)
	s.submit(pc)
	if previous := d.mu.session; previous != nil {
		s.discardLeftovers(previous)
	}
	d.mu.session = s
	d.wg.Go(s.run)
	return s
}
