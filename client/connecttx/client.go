package connecttx

import (
	"context"
	"errors"
	"io"
	"net/http"

	"connectrpc.com/connect"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/callfields"
)

// errClosedEarly rolls back a transaction whose stream was closed before the votes arrived.
var errClosedEarly = errors.New(
	"connecttx: the stream was closed before its end, and the votes of the " +
		"service follow it; read it until Receive reports the end")

func callUnary(
	ctx context.Context, r connect.AnyRequest, next connect.UnaryFunc,
) (connect.AnyResponse, error) {
	call, err := client.Carry(ctx)
	method := r.Spec().Procedure
	switch {
	case errors.Is(err, client.ErrNoTransaction):
		setHeaders(r.Header(), nil)
		return next(ctx, r)
	case err != nil:
		return nil, callKind().Unsent(method, err)
	}
	setHeaders(r.Header(), call)
	// After a panic the call stays pending, so the transaction rolls back.
	resp, err := next(ctx, r)
	if err != nil {
		return nil, finishCall(call, method, err, metaOf(err))
	}
	if err := finishCall(call, method, nil, resp.Header(), resp.Trailer()); err != nil {
		return nil, err
	}
	return resp, nil
}

// setHeaders writes the transaction headers. If call is nil, it removes any copied from an incoming
// call. Otherwise the service would join a transaction without its client's knowledge.
func setHeaders(h http.Header, call *client.Call) {
	h.Del(callfields.ID)
	h.Del(callfields.Expiry)
	if call == nil {
		return
	}
	h.Set(callfields.ID, call.ID().String())
	if left := callfields.Deadline(call.Remaining()); left != "" {
		h.Set(callfields.Expiry, left)
	}
}

// metaOf returns the metadata of a Connect error, or nil.
func metaOf(err error) http.Header {
	if e, ok := errors.AsType[*connect.Error](err); ok {
		return e.Meta()
	}
	return nil
}

// finishCall ends a call and returns the error for the application. The votes are in the trailer,
// or in the header if a gRPC server sent only a status.
func finishCall(call *client.Call, method string, err error, fields ...http.Header) error {
	a := callfields.Answer{Err: err}
	for _, h := range fields {
		for _, v := range h.Values(callfields.VotesBin) {
			// A value that cannot be decoded counts as missing votes.
			votes, _ := connect.DecodeBinaryHeader(v)
			a.Votes = append(a.Votes, string(votes))
		}
		a.Foreign = a.Foreign || len(h.Values(callfields.Votes64)) > 0
	}
	a.Foreign = a.Foreign && len(a.Votes) == 0
	return callKind().Done(call, method, a)
}

func openStream(
	ctx context.Context, spec connect.Spec, next connect.StreamingClientFunc,
) connect.StreamingClientConn {
	call, err := client.Carry(ctx)
	if err != nil && !errors.Is(err, client.ErrNoTransaction) {
		return &failedStream{spec: spec, err: callKind().Unsent(spec.Procedure, err),
			header: http.Header{}}
	}
	return &stream{StreamingClientConn: next(ctx, spec), call: call}
}

// stream is a client stream that collects the service's votes. Without a transaction, call is nil.
type stream struct {
	connect.StreamingClientConn
	call *client.Call
	// headerSent needs no lock, because Send and CloseRequest are never called concurrently.
	headerSent bool
}

// completeHeader completes the header before it is sent. The application may have added fields to
// it since the stream was opened.
func (s *stream) completeHeader() {
	if !s.headerSent {
		s.headerSent = true
		setHeaders(s.RequestHeader(), s.call)
	}
}

// Send sends a message. After io.EOF, Receive returns the stream's status. Any other error fails
// the call.
func (s *stream) Send(m any) error {
	s.completeHeader()
	err := s.StreamingClientConn.Send(m)
	if err == nil || s.call == nil || errors.Is(err, io.EOF) {
		return err
	}
	return finishCall(s.call, s.Spec().Procedure, err)
}

// CloseRequest closes the sending side, and sends the header if no message was sent.
func (s *stream) CloseRequest() error {
	s.completeHeader()
	return s.StreamingClientConn.CloseRequest()
}

// Receive reads a message. At the end of the stream it collects the votes.
func (s *stream) Receive(m any) error {
	err := s.StreamingClientConn.Receive(m)
	switch {
	case err == nil, s.call == nil:
		return err
	case !errors.Is(err, io.EOF):
		return finishCall(s.call, s.Spec().Procedure, err, s.ResponseHeader(), s.ResponseTrailer())
	}
	callErr := finishCall(s.call, s.Spec().Procedure, nil, s.ResponseHeader(), s.ResponseTrailer())
	if callErr != nil {
		return callErr
	}
	return err
}

// CloseResponse closes the receiving side. Closing early loses the votes and fails the call.
func (s *stream) CloseResponse() error {
	if s.call != nil {
		_ = s.call.Done(nil, errClosedEarly)
	}
	return s.StreamingClientConn.CloseResponse()
}

// failedStream replaces a stream that could not be opened.
type failedStream struct {
	spec   connect.Spec
	err    error
	header http.Header
}

func (u *failedStream) Spec() connect.Spec           { return u.spec }
func (u *failedStream) Peer() connect.Peer           { return connect.Peer{} }
func (u *failedStream) Send(any) error               { return u.err }
func (u *failedStream) RequestHeader() http.Header   { return u.header }
func (u *failedStream) CloseRequest() error          { return u.err }
func (u *failedStream) Receive(any) error            { return u.err }
func (u *failedStream) ResponseHeader() http.Header  { return http.Header{} }
func (u *failedStream) ResponseTrailer() http.Header { return http.Header{} }
func (u *failedStream) CloseResponse() error         { return u.err }
