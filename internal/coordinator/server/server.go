// Package server serves a coordinator over gRPC. It implements TransactionService, LockService and
// AdminService of proto/gavel/v1. To call a coordinator, use packages client and client/remote.
//
// The server validates each request against the limits of package txn; an error names the field and
// the limit. It then calls the [Coordinator] and reports the outcome as follows:
//
//   - CommitTransaction returns OK only for a committed transaction or an intent, which decides
//     nothing. A rollback gives ABORTED, and an unknown outcome gives UNAVAILABLE with the reason
//     OUTCOME_UNKNOWN. So a client that checks only the status cannot mistake either for a commit.
//   - ExecuteTransaction combines Begin, the statements and CommitTransaction, with the same status
//     codes. A failed statement becomes the No vote of its branch.
//   - GetTransaction and ListTransactions return OK, with the outcome in the response.
//   - A *txn.Refusal means that nothing was changed. Package wire maps its reason to a status code.
//
// # Sessions
//
// The overhead of a unary call (headers, a stream, a new goroutine stack) far exceeds its work. The
// calls of a Session share one stream, and concurrent calls share a message:
//
//	SessionRequest{calls 1, 2, 3; cancels 7} ──▶ one goroutine a call ──▶ the method itself
//	SessionResponse{answers 2, 1}            ◀── one goroutine that sends what is ready
//
// A session call runs the same method as a unary call. A response that a caller waits for is never
// delayed for batching. The server stops reading while wire.MaxSessionCalls calls are in flight.
// After [Options.SessionAge], the server asks the client to open a new session, so a session never
// outlasts its connection. After [Server.Drain], it asks immediately.
//
// # Usage
//
//	creds, err := transport.Server(files, addr, insecure)
//	g := grpc.NewServer(transport.ServerOptions(transport.Limits{}, creds, report)...)
//	s := server.New(c, server.Options{Interceptor: transport.Recovery(report)})
//	s.Register(g)
//	health := transport.RegisterHealth(g, server.Service)
//	…
//	s.Drain()
//	g.GracefulStop()
//
// The server holds no transaction state, so a client that reconnects loses no transaction.
//
// # Adding a call
//
// Declare the call in its proto file, and implement the method here. gRPC, the JSON API and
// replicas then serve it. So do sessions, if SessionCall and SessionAnswer have fields for it. A
// new method of the coordinator belongs in internal/base/capability. If the request names
// resources, package access must check them.
package server

import (
	"cmp"
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/base/capability"
	sessions "github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/internal/wire/diagnosis"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// Service is the name of the service in gRPC, also for the health service.
const Service = "gavel.v1.TransactionService"

// Coordinator decides transactions. All its methods are safe for concurrent use and may be retried.
// A *txn.Refusal promises that the request changed nothing; after any other error, the effect is
// unknown.
type Coordinator interface {
	// Begin starts a transaction or, with an ID, enlists resources in one.
	Begin(context.Context, txn.BeginRequest) (txn.Begun, error)
	// Commit asks for the decision. A result with a final outcome is durable.
	Commit(context.Context, txn.CommitRequest) (txn.Result, error)
	// Rollback rolls back an undecided transaction.
	Rollback(ctx context.Context, id txn.ID, reason string) (txn.Result, error)
	// Outcome returns the current state of a transaction.
	Outcome(context.Context, txn.ID) (txn.Result, error)
	// List selects transactions in the order of their ids.
	List(context.Context, txn.ListRequest) ([]txn.Result, error)
}

// Options configure a Server. The zero value selects the defaults.
type Options struct {
	// MaxTimeout bounds the timeout of a transaction. Defaults to 24 h; the coordinator may allow
	// less.
	MaxTimeout time.Duration
	// MaxWait bounds how long a commit waits for its branches. Defaults to 24 h.
	MaxWait time.Duration
	// SessionAge is the age at which the server asks a client to replace its session. It should be
	// well below the grace period of a closing connection. Defaults to 30 s.
	SessionAge time.Duration
	// Interceptor wraps every session call, as the gRPC server's interceptors wrap unary calls. It
	// must recover from panics. Defaults to transport.Recovery(nil).
	Interceptor grpc.UnaryServerInterceptor
	// SQL maps each resource at which ExecuteTransaction is allowed to the runner for its
	// statements. Defaults to none, so every ExecuteTransaction is rejected.
	SQL map[string]sessions.Runner
	// Groups runs the requests of ExecuteTransaction that set group. Defaults to refusing them.
	Groups GroupRunner
	// Epoch is the coordinator's epoch, which is passed to the SQL sessions. Defaults to the result
	// of the coordinator's Epoch method or, without that method, to passing no epoch.
	Epoch txn.Epoch
}

const day = 24 * time.Hour

func (o Options) withDefaults() Options {
	o.MaxTimeout = cmp.Or(o.MaxTimeout, day)
	o.MaxWait = cmp.Or(o.MaxWait, day)
	o.SessionAge = cmp.Or(o.SessionAge, 30*time.Second)
	if o.Interceptor == nil {
		o.Interceptor = transport.Recovery(nil)
	}
	return o
}

// Server implements TransactionService. It is safe for concurrent use and has nothing to close: its
// goroutines belong to sessions and exit with their streams.
type Server struct {
	gavelv1.UnimplementedTransactionServiceServer

	coordinator Coordinator
	options     Options
	// sessionMethods has the method for each field of a SessionCall that holds a request.
	sessionMethods map[protoreflect.FieldNumber]sessionMethod
	// listings is a semaphore that limits concurrent list requests.
	listings chan struct{}
	// watchers is a semaphore that limits WatchTransactions streams.
	watchers chan struct{}
	// draining is closed by the first Drain.
	draining chan struct{}
	drain    sync.Once
	// current.end is closed and replaced by each EndSessions.
	current struct {
		sync.Mutex
		end chan struct{}
	}
}

// New returns a server for c. The caller remains responsible for closing c.
func New(c Coordinator, o Options) *Server {
	s := &Server{
		coordinator: c, options: o.withDefaults(), draining: make(chan struct{}),
		listings: make(chan struct{}, maxListings), watchers: make(chan struct{}, maxWatchers),
	}
	s.current.end = make(chan struct{})
	s.sessionMethods = s.findSessionMethods()
	return s
}

// currentEpoch returns the coordinator's epoch, or 0 if it is unknown.
func (s *Server) currentEpoch() txn.Epoch {
	if c, ok := s.coordinator.(capability.EpochProvider); ok && s.options.Epoch == 0 {
		return c.Epoch()
	}
	return s.options.Epoch
}

// EndSessions asks the clients of all open sessions to close them, and returns immediately. Call it
// when another coordinator has taken over the log, so the clients reconnect there.
func (s *Server) EndSessions() {
	s.current.Lock()
	defer s.current.Unlock()
	close(s.current.end)
	s.current.end = make(chan struct{})
}

// sessionsEnding returns a channel that the next EndSessions closes.
func (s *Server) sessionsEnding() <-chan struct{} {
	s.current.Lock()
	defer s.current.Unlock()
	return s.current.end
}

// Drain asks the clients of all current and future sessions to close them, and returns immediately.
// Calls are still served. Call Drain before a graceful stop of the gRPC server, which would
// otherwise wait for idle sessions. Drain is idempotent.
func (s *Server) Drain() { s.drain.Do(func() { close(s.draining) }) }

// Register adds the service to a gRPC server, AdminService if the coordinator is [Operated], and
// LockService if it is a [Locker].
func (s *Server) Register(r grpc.ServiceRegistrar) {
	gavelv1.RegisterTransactionServiceServer(r, s)
	if a := s.Admin(); a != nil {
		gavelv1.RegisterAdminServiceServer(r, a)
	}
	if l := s.Locks(); l != nil {
		gavelv1.RegisterLockServiceServer(r, l)
	}
}

// BeginTransaction implements the service.
func (s *Server) BeginTransaction(
	ctx context.Context, r *gavelv1.BeginTransactionRequest,
) (*gavelv1.BeginTransactionResponse, error) {
	req, err := s.beginRequest(r)
	if err != nil {
		return nil, wire.Status(err)
	}
	req.Client, req.ClientAddress = r.GetClient(), peerAddress(ctx)
	begun, err := s.coordinator.Begin(transport.Traced(ctx), req)
	if err != nil {
		return nil, wire.Status(err)
	}
	answer := &gavelv1.BeginTransactionResponse{
		TransactionId: begun.ID.String(),
		Branches:      wire.EncodeEnlisted(begun.Branches),
		Timeout:       durationpb.New(begun.Timeout),
		Delegate:      uint32(begun.Delegate),
		Ask:           begun.Ask,
		Validates:     begun.Validates,
	}
	_, answer.Ahead = s.coordinator.(capability.Prefetcher)
	if begun.Existing != nil {
		answer.Existing = wire.EncodeResult(*begun.Existing)
	}
	return answer, nil
}

// EnlistBranch implements the service.
func (s *Server) EnlistBranch(
	ctx context.Context, r *gavelv1.EnlistBranchRequest,
) (*gavelv1.EnlistBranchResponse, error) {
	req, err := enlistRequest(r)
	if err != nil {
		return nil, wire.Status(err)
	}
	begun, err := s.coordinator.Begin(transport.Traced(ctx), req)
	if err != nil {
		return nil, wire.Status(err)
	}
	if begun.Existing != nil {
		return &gavelv1.EnlistBranchResponse{Transaction: wire.EncodeResult(*begun.Existing)}, nil
	}
	return &gavelv1.EnlistBranchResponse{
		Branches:  wire.EncodeEnlisted(begun.Branches),
		Timeout:   durationpb.New(begun.Timeout),
		Delegate:  uint32(begun.Delegate),
		Ask:       begun.Ask,
		Validates: begun.Validates,
	}, nil
}

// CommitTransaction implements the service.
func (s *Server) CommitTransaction(
	ctx context.Context, r *gavelv1.CommitTransactionRequest,
) (*gavelv1.CommitTransactionResponse, error) {
	req, err := s.commitRequest(r)
	if err != nil {
		return nil, wire.Status(err)
	}
	result, err := s.coordinator.Commit(transport.Traced(ctx), req)
	if err != nil {
		return nil, wire.Status(err)
	}
	if result.Outcome != txn.OutcomeCommitted && !req.Intent && result.Grant == nil {
		return nil, wire.Status(&wire.OutcomeError{Result: result})
	}
	return &gavelv1.CommitTransactionResponse{
		Transaction:      wire.EncodeResult(result),
		PendingResources: result.Pending(),
		Grant:            wire.EncodeGrant(result.Grant),
	}, nil
}

// RollbackTransaction implements the service.
func (s *Server) RollbackTransaction(
	ctx context.Context, r *gavelv1.RollbackTransactionRequest,
) (*gavelv1.RollbackTransactionResponse, error) {
	id, err := parseID(r.GetTransactionId())
	if err != nil {
		return nil, wire.Status(err)
	}
	if c, ok := s.coordinator.(capability.Prefetcher); ok && r.GetUnused() {
		result, err := c.Unused(ctx, id)
		if err != nil {
			return nil, wire.Status(err)
		}
		return &gavelv1.RollbackTransactionResponse{Transaction: wire.EncodeResult(result)}, nil
	}
	// A long reason is truncated, because it must not prevent the rollback.
	reason := wire.Cut(r.GetReason(), txn.MaxReasonLen)
	if r.GetOperator() != "" || coordinator.CallerOf(ctx).Name != "" {
		if ctx, err = operatorContext(ctx, r.GetOperator(),
			trimOperatorSuffix(reason, r.GetOperator())); err != nil {
			return nil, wire.Status(err)
		}
	}
	result, err := s.coordinator.Rollback(ctx, id, reason)
	if err != nil {
		return nil, wire.Status(err)
	}
	switch result.Outcome {
	case txn.OutcomeRolledBack:
		return &gavelv1.RollbackTransactionResponse{Transaction: wire.EncodeResult(result)}, nil
	case txn.OutcomeCommitted:
		return nil, wire.Status(&txn.Refusal{Reason: txn.ReasonAlreadyDecided})
	default:
		return nil, wire.Status(&wire.OutcomeError{Result: result})
	}
}

// GetTransaction implements the service.
func (s *Server) GetTransaction(
	ctx context.Context, r *gavelv1.GetTransactionRequest,
) (*gavelv1.GetTransactionResponse, error) {
	id, err := parseID(r.GetTransactionId())
	if err != nil {
		return nil, wire.Status(err)
	}
	var known txn.Details
	if c, ok := s.coordinator.(capability.DetailsProvider); ok && r.GetDetails() {
		known, err = c.Details(ctx, id)
	} else {
		known.Result, err = s.coordinator.Outcome(ctx, id)
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	return diagnosis.Encode(known), nil
}

// ListTransactions implements the service.
func (s *Server) ListTransactions(
	ctx context.Context, r *gavelv1.ListTransactionsRequest,
) (*gavelv1.ListTransactionsResponse, error) {
	req, err := s.listRequest(r)
	if err != nil {
		return nil, wire.Status(err)
	}
	select {
	case s.listings <- struct{}{}:
		defer func() { <-s.listings }()
	case <-ctx.Done():
		return nil, wire.Status(ctx.Err())
	}
	answer, err := s.listPage(ctx, req)
	if err != nil {
		return nil, wire.Status(err)
	}
	n, ok := s.coordinator.(capability.NoticeProvider)
	if ok && coordinator.CallerOf(ctx).ReadsAll() {
		if answer.Notices, err = n.Notices(ctx); err != nil {
			return nil, wire.Status(err)
		}
	}
	return answer, nil
}

// maxListings limits concurrent list requests; further requests wait. This bounds the memory for
// pages, and keeps a flood of requests from delaying commits.
const maxListings = 4

// listPage fills a page up to its limit in transactions or bytes. The page token is the id of the
// last transaction. If the list ends exactly at the limit, the next page is empty; that costs one
// more call, but no memory here.
func (s *Server) listPage(
	ctx context.Context, r txn.ListRequest,
) (*gavelv1.ListTransactionsResponse, error) {
	answer := &gavelv1.ListTransactionsResponse{}
	for left, size := r.Limit, 0; left > 0; {
		r.Limit = min(left, txn.DefaultListLimit)
		results, err := s.coordinator.List(ctx, r)
		if err != nil {
			return nil, err
		}
		for _, t := range results {
			encoded := wire.EncodeResult(t)
			if size += proto.Size(encoded); size > wire.MaxListResponse &&
				len(answer.Transactions) > 0 {
				answer.NextPageToken = r.After.String()
				return answer, nil
			}
			answer.Transactions = append(answer.Transactions, encoded)
			r.After = t.ID
		}
		if len(results) < r.Limit {
			return answer, nil
		}
		left -= len(results)
	}
	answer.NextPageToken = r.After.String()
	return answer, nil
}
