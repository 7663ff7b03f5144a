package httptx

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/callfields"
	"github.com/gavel-tx/gavel/txn"
)

// The header names.
const (
	idKey       = "Gavel-Transaction-Id"
	deadlineKey = "Gavel-Deadline"
	votesKey    = "Gavel-Votes"
	votesInKey  = "Gavel-Votes-In"
)

// maxDrainBytes bounds how many bytes of a body Close reads to reach the votes after it.
const maxDrainBytes = 64 << 10

// drainTimeout limits how long Close reads.
const drainTimeout = time.Second

// ErrNoVotes is wrapped by the error of a call whose response lacks the service's votes. The
// service's work may not be part of the transaction, so the transaction rolls back.
var ErrNoVotes = errors.New("httptx: the answer came without the votes of the service; give it " +
	"the Handler of httptx, or make the request with client.Detach")

// callKind describes this protocol to the shared code in package callfields.
func callKind() callfields.Kind {
	return callfields.Kind{
		Name: "httptx", NoVotes: ErrNoVotes,
		Instead: "it has the interceptors of grpctx or connecttx; give its client those of the " +
			"same package, and no httptx.Transport",
	}
}

// errClosedEarly rolls back a transaction whose response body was closed before the votes arrived.
var errClosedEarly = errors.New(
	"httptx: the body was closed before its end, and the votes of the " +
		"service follow it; read the whole body")

// StatusError is returned if a service answered a request within a transaction with 400 or above.
type StatusError struct {
	// Code is the HTTP status code, and Status is the status line, such as "404 Not Found".
	Code   int
	Status string
	Method string
	URL    string
}

// Error names the request and the status line of its response.
func (e *StatusError) Error() string {
	return fmt.Sprintf("httptx: %s %s: %s", e.Method, e.URL, e.Status)
}

// Transport wraps base in a RoundTripper that propagates transactions. A request with the context
// of an InTx fails if the service cannot commit its work. A response with a status of 400 or above
// is returned without an error, but the transaction can then only roll back. A nil base means
// http.DefaultTransport.
func Transport(base http.RoundTripper) http.RoundTripper {
	if base == nil {
		base = http.DefaultTransport
	}
	return &transport{base}
}

type transport struct{ base http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	call, err := client.Carry(r.Context())
	switch {
	case errors.Is(err, client.ErrNoTransaction):
		return t.base.RoundTrip(withoutTxHeaders(r))
	case err != nil:
		if r.Body != nil {
			_ = r.Body.Close()
		}
		return nil, fmt.Errorf("httptx: %s %s was not sent: %w", r.Method, r.URL.Redacted(), err)
	}
	out := r.Clone(r.Context())
	out.Header.Set(idKey, call.ID().String())
	out.Header.Del(deadlineKey)
	out.Header.Del(votesInKey)
	if left := callfields.Deadline(call.Remaining()); left != "" {
		out.Header.Set(deadlineKey, left)
	}
	resp, err := t.base.RoundTrip(out)
	if err != nil {
		return nil, call.Done(nil, err)
	}
	return handleResponse(call, r, resp)
}

// withoutTxHeaders removes transaction headers that were copied from an incoming request. Otherwise
// the service would join a transaction without its client's knowledge.
func withoutTxHeaders(r *http.Request) *http.Request {
	if r.Header.Get(idKey) == "" && r.Header.Get(deadlineKey) == "" {
		return r
	}
	r = r.Clone(r.Context())
	r.Header.Del(idKey)
	r.Header.Del(deadlineKey)
	return r
}

// handleResponse finds the votes in a response:
//
//	status 400 or above     the call has failed; any votes give the reason
//	votes in the header     the call is done
//	votes in the trailer    the call is done when the body has been read
//	no votes                the call has failed
//
// If the protocol reports failures in the body, a call with a status below 400 ends only when the
// body has been read.
func handleResponse(
	call *client.Call, r *http.Request, resp *http.Response,
) (*http.Response, error) {
	_, announced := resp.Trailer[votesKey]
	parser := newOutcomeParser(resp.Header)
	switch {
	case resp.StatusCode >= http.StatusBadRequest:
		votes, _ := readVotes(resp, call.ID())
		var callErr error = &StatusError{Code: resp.StatusCode, Status: resp.Status,
			Method: r.Method, URL: r.URL.Redacted()}
		if !announced && len(resp.Header.Values(votesKey)) == 0 {
			callErr = fmt.Errorf("%w (if the service has no httptx.Handler, it needs one)", callErr)
		}
		_ = call.Done(votes, callErr)
		return resp, nil
	case announced && len(resp.Header.Values(votesKey)) == 0, parser != nil:
		resp.Body = &responseBody{ReadCloser: resp.Body, call: call, resp: resp, outcome: parser}
		return resp, nil
	}
	if err := finishCall(call, resp); err != nil {
		_ = resp.Body.Close()
		return nil, fmt.Errorf("httptx: %s %s: %w", r.Method, r.URL.Redacted(), err)
	}
	return resp, nil
}

// finishCall ends a call with the votes of its response.
func finishCall(call *client.Call, resp *http.Response) error {
	votes, err := readVotes(resp, call.ID())
	return call.Done(votes, err)
}

// readVotes returns the votes of a response. The trailer is available only after the body has been
// read. Connect also sends trailers as headers with the prefix "Trailer-".
func readVotes(resp *http.Response, id txn.ID) ([]txn.BranchVote, error) {
	a := callfields.Answer{
		Foreign: fieldOf(callfields.VotesBin, resp.Header, resp.Trailer) != "" ||
			resp.Header.Get("Trailer-"+callfields.VotesBin) != "",
	}
	values := resp.Header.Values(votesKey)
	if len(values) == 0 {
		values = resp.Trailer.Values(votesKey)
	}
	for _, v := range values {
		if base64.StdEncoding.DecodedLen(len(v)) > txn.MaxVotesLen+3 {
			return nil, fmt.Errorf("%w (they are too long)", ErrNoVotes)
		}
		b, err := base64.StdEncoding.DecodeString(v)
		if err != nil {
			return nil, fmt.Errorf("%w (%w)", ErrNoVotes, err)
		}
		a.Votes = append(a.Votes, string(b))
	}
	return callKind().Read(a, id)
}

// responseBody wraps a body that precedes the votes or contains the outcome of the call.
type responseBody struct {
	io.ReadCloser
	call    *client.Call
	resp    *http.Response
	outcome *outcomeParser
	// finalErr is returned by every Read after the body has ended.
	finalErr error
}

// Read implements io.Reader. If the votes are missing or include a No, it returns an error instead
// of io.EOF, unless the response itself reports the failure.
func (b *responseBody) Read(p []byte) (int, error) {
	if b.finalErr != nil {
		return 0, b.finalErr
	}
	n, err := b.ReadCloser.Read(p)
	b.outcome.parseChunk(p[:n])
	switch {
	case err == io.EOF:
		b.finalErr = b.finish()
	case err != nil:
		b.finalErr = b.call.Done(nil, err)
	}
	return n, b.finalErr
}

// finish ends the call with the outcome in the response, and returns the error for the reader.
func (b *responseBody) finish() error {
	if b.outcome != nil {
		refused := b.outcome.callError(b.resp.Header, b.resp.Trailer)
		if errors.Is(refused, errRPCFailed) {
			known, _ := readVotes(b.resp, b.call.ID())
			_ = b.call.Done(known, fmt.Errorf("httptx: %w", refused))
			return io.EOF
		}
	}
	if err := finishCall(b.call, b.resp); err != nil {
		return fmt.Errorf("httptx: %w", err)
	}
	return io.EOF
}

// Close drains the body to reach the votes, within maxDrainBytes and drainTimeout.
func (b *responseBody) Close() error {
	if b.finalErr == nil {
		// Close does not wait for a service that sends slowly.
		timeout := time.AfterFunc(drainTimeout, func() { _ = b.ReadCloser.Close() })
		defer timeout.Stop()
		_, _ = io.CopyN(io.Discard, b, maxDrainBytes)
	}
	if b.finalErr == nil {
		b.finalErr = b.call.Done(nil, errClosedEarly)
	}
	return b.ReadCloser.Close()
}
