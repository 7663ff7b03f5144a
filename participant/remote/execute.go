package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// sqlServer implements SqlService: each call is one branch of the runner.
type sqlServer struct {
	gavelv1.UnimplementedSqlServiceServer
	server *Server
	runner session.Runner
	// recovery catches panics in the statement goroutine, which the gRPC interceptors do not cover.
	recovery grpc.UnaryServerInterceptor
}

type executeStream = grpc.BidiStreamingServer[gavelv1.ExecuteRequest, gavelv1.ExecuteResponse]

// Execute implements the service. It returns when the branch ends, even if the client is neither
// sending nor reading. Returning closes the stream, which stops the statement goroutine.
func (s *sqlServer) Execute(stream executeStream) error {
	branch, err := s.attachBranch(stream)
	if err != nil {
		return wire.Status(sendErrorTrailers(stream.Context(), err))
	}
	defer branch.Close()
	served := make(chan error, 1)
	s.server.sessions.Go(func() {
		_, err := s.recovery(stream.Context(), nil, nil, func(context.Context, any) (any, error) {
			return nil, runStatements(stream, branch)
		})
		served <- err
	})
	select {
	case err = <-served:
	case <-branch.Done():
		select {
		case err = <-served: // prefer the more specific error
		default:
			err = branchEndedError(branch)
		}
	}
	return wire.Status(err)
}

// branchEndedError returns the error for a client whose branch has ended. The error gives the
// reason for a rollback, or else refers the client to the coordinator.
func branchEndedError(branch session.Branch) error {
	if err := branch.Finish(); err != nil {
		return err
	}
	return &txn.Refusal{Reason: txn.ReasonClosed,
		Message: "the branch is being committed and takes no more statements",
		Effect:  "the outcome is not known here; call GetTransaction at the coordinator"}
}

// attachBranch reads the first request, and begins the branch.
func (s *sqlServer) attachBranch(stream executeStream) (session.Branch, error) {
	first, err := stream.Recv()
	if err != nil {
		return nil, err
	}
	a := first.GetAttach()
	if a == nil {
		return nil, txn.Refusef(txn.ReasonInvalid, "attach", "must be set in the first request")
	}
	if err := s.server.checkName(a.GetResource()); err != nil {
		return nil, err
	}
	name, err := txn.ParseName(a.GetPreparedName())
	if err != nil {
		return nil, txn.Refusef(txn.ReasonInvalid, "prepared_name", "%v", err)
	}
	level, err := wire.DecodeIsolation(a.GetIsolation())
	if err != nil {
		return nil, err
	}
	branch, err := s.runner.Attach(stream.Context(), session.Attachment{
		Name: name, Epoch: s.server.epochOf(name.Log),
		Options: session.Options{Isolation: level, ReadOnly: a.GetReadOnly()}})
	if err != nil {
		return nil, err
	}
	err = stream.Send(&gavelv1.ExecuteResponse{Event: &gavelv1.ExecuteResponse_Attached{
		Attached: &gavelv1.ExecuteAttached{Identity: wire.EncodeIdentity(branch.Identity())}}})
	if err != nil {
		branch.Close()
		return nil, err
	}
	return branch, nil
}

// epochOf returns the newest durably stored epoch of a log, or 0. After a restart of the
// participant, clients may attach before their coordinator has called again.
func (s *Server) epochOf(log txn.LogID) txn.Epoch {
	if s.fences == nil {
		return 0
	}
	return s.fences.latestEpoch(log)
}

// runStatements runs statements until one fails or the stream ends. Only a clean end of the stream
// finishes the branch. In all other cases the caller closes the branch unfinished.
func runStatements(stream executeStream, branch session.Branch) error {
	for {
		r, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return branch.Finish()
		}
		if err != nil {
			return err
		}
		if r.GetStatement() == nil {
			return txn.Refusef(txn.ReasonInvalid, "statement", "must be set in every request "+
				"after the first")
		}
		done, err := executeStatement(stream, branch, r.GetStatement())
		if err != nil {
			return err
		}
		err = stream.Send(&gavelv1.ExecuteResponse{Event: &gavelv1.ExecuteResponse_Done{
			Done: &gavelv1.ExecuteDone{RowsAffected: done.Rows}}})
		if err != nil {
			return err
		}
	}
}

// executeStatement runs one statement and streams its rows. While the client does not read, no more
// rows are fetched from the database.
func executeStatement(
	stream executeStream, branch session.Branch, m *gavelv1.ExecuteStatement,
) (session.Result, error) {
	s, err := wire.DecodeStatement(m, m.ExpectRows)
	if err != nil {
		return session.Result{}, err
	}
	return branch.Execute(stream.Context(), s, func(columns []string, rows [][]any) error {
		return stream.Send(&gavelv1.ExecuteResponse{Event: &gavelv1.ExecuteResponse_Rows{
			Rows: &gavelv1.ExecuteRows{Columns: columns, Rows: wire.EncodeRows(rows)}}})
	})
}

// Attach implements session.Runner. ctx applies only to this call, not to the returned branch. A
// participant that does not run SQL returns a *txn.Refusal.
func (c *Client) Attach(ctx context.Context, a session.Attachment) (session.Branch, error) {
	streamCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, cancel)
	b, err := c.openStream(streamCtx, a)
	if !stop() && err == nil {
		b.Close()
		err = fmt.Errorf("%w: %w", txn.ErrUnknown, context.Cause(ctx))
	}
	if err != nil {
		cancel()
		return nil, fmt.Errorf("participant/remote: attach %s: %w", a.Name, err)
	}
	b.cancel = cancel
	return b, nil
}

func (c *Client) openStream(ctx context.Context, a session.Attachment) (*remoteBranch, error) {
	stream, err := c.sql.Execute(ctx)
	if err != nil {
		return nil, sqlError(err)
	}
	err = stream.Send(&gavelv1.ExecuteRequest{Step: &gavelv1.ExecuteRequest_Attach{
		Attach: &gavelv1.ExecuteAttach{Resource: c.resource, PreparedName: a.Name.String(),
			Isolation: wire.EncodeIsolation(a.Isolation), ReadOnly: a.ReadOnly}}})
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, sqlError(err)
	}
	m, err := stream.Recv()
	if err != nil {
		return nil, withErrorTrailers(sqlError(err), stream.Trailer())
	}
	if m.GetAttached() == nil {
		return nil, invalidResponse("attach",
			errors.New("the answer is not about attaching the session"))
	}
	return &remoteBranch{stream: stream, cancel: func() {},
		identity: wire.DecodeIdentity(m.GetAttached().GetIdentity())}, nil
}

// sqlError converts a gRPC error from SqlService.
func sqlError(err error) error {
	if status.Code(err) == codes.Unimplemented {
		return txn.Refusef(txn.ReasonNotReady, "", "the participant does not run SQL for "+
			"clients; start it with --sql URL")
	}
	return wire.ParticipantError(err)
}

// remoteBranch is a branch whose session is at a participant.
type remoteBranch struct {
	stream   grpc.BidiStreamingClient[gavelv1.ExecuteRequest, gavelv1.ExecuteResponse]
	identity txn.Identity
	// cancel aborts the stream.
	cancel context.CancelFunc
	once   sync.Once
	// finished is set once the participant has acknowledged the end of the statements.
	finished bool
}

// Identity implements session.Branch.
func (b *remoteBranch) Identity() txn.Identity { return b.identity }

// Done implements session.Branch.
func (b *remoteBranch) Done() <-chan struct{} { return b.stream.Context().Done() }

// Execute implements session.Branch.
func (b *remoteBranch) Execute(
	ctx context.Context, s session.Statement, sink session.Sink,
) (session.Result, error) {
	if err := s.Validate(); err != nil {
		b.Close()
		return session.Result{}, err
	}
	defer context.AfterFunc(ctx, b.Close)()
	r, err := b.roundTrip(s, sink)
	if err != nil && ctx.Err() != nil {
		err = &session.Error{Err: err,
			Reason: fmt.Sprintf("was cancelled: %v", context.Cause(ctx))}
	}
	if err != nil {
		b.Close()
	}
	return r, err
}

func (b *remoteBranch) roundTrip(s session.Statement, sink session.Sink) (session.Result, error) {
	err := b.stream.Send(&gavelv1.ExecuteRequest{Step: &gavelv1.ExecuteRequest_Statement{
		Statement: wire.EncodeStatement(s)}})
	if err != nil && !errors.Is(err, io.EOF) {
		return session.Result{}, sqlError(err)
	}
	for {
		m, err := b.stream.Recv()
		switch {
		case err != nil:
			return session.Result{}, sqlError(err)
		case m.GetDone() != nil:
			return session.Result{Rows: m.GetDone().GetRowsAffected()}, nil
		case m.GetRows() == nil:
			return session.Result{}, invalidResponse("execute",
				errors.New("the answer has no event"))
		case sink == nil:
			continue
		}
		rows := m.GetRows()
		if err := sink(rows.GetColumns(), wire.DecodeRows(rows.GetRows())); err != nil {
			return session.Result{}, err
		}
	}
}

// Finish implements session.Branch.
func (b *remoteBranch) Finish() error {
	if b.finished {
		return nil
	}
	err := b.stream.CloseSend()
	if err == nil {
		_, err = b.stream.Recv()
	}
	if !errors.Is(err, io.EOF) {
		b.Close()
		if err == nil {
			return invalidResponse("finish", errors.New("the answer belongs to no statement"))
		}
		return sqlError(err)
	}
	b.finished = true
	return nil
}

// Close implements session.Branch.
func (b *remoteBranch) Close() { b.once.Do(b.cancel) }
