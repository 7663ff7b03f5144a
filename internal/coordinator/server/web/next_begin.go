package web

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/gavel-tx/gavel/internal/coordinator/server"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

const (
	// nextBeginHeader carries a BeginTransactionRequest with a Commit. A request field would not
	// work: older coordinators reject unknown fields, and the branches would stay prepared.
	nextBeginHeader = "Gavel-Next-Begin"
	// nextBeginTimeout limits how long that Begin can delay the response to the Commit.
	nextBeginTimeout = 250 * time.Millisecond
)

// commitResponse is the response to a Commit, with the prefetched transaction if there is one.
type commitResponse struct {
	*gavelv1.CommitTransactionResponse

	next *gavelv1.BeginTransactionResponse
}

// marshalWithNext adds the member "next" to the JSON object of the response, which is never empty.
func (r *commitResponse) marshalWithNext() ([]byte, error) {
	object, err := protojson.Marshal(r.CommitTransactionResponse)
	next, nextErr := protojson.Marshal(r.next)
	end := []byte("}")
	return slices.Concat(bytes.TrimSuffix(object, end), []byte(`,"next":`), next, end),
		errors.Join(err, nextErr)
}

// commitWithNextBegin returns CommitTransaction with support for nextBeginHeader. The interceptor
// sees the Begin as a separate call, so all permissions and limits of BeginTransaction apply.
func commitWithNextBegin(
	s *server.Server, o Options,
) method[gavelv1.CommitTransactionRequest, commitResponse] {
	commit := intercept(o, Path+"CommitTransaction", s.CommitTransaction)
	begin := intercept(o, Path+"BeginTransaction", nameClient(beginIfSlotsAreFree(s)))
	var parser nextBeginParser
	return func(ctx context.Context, r *gavelv1.CommitTransactionRequest) (*commitResponse, error) {
		committed, err := commit(ctx, r)
		if err != nil {
			return nil, err
		}
		response := &commitResponse{CommitTransactionResponse: committed}
		isLast := !r.GetIntent() && committed.GetGrant() == nil
		if next := parser.parseHeader(ctx); next != nil && isLast && ctx.Err() == nil {
			ctx, cancel := context.WithTimeout(transport.Untraced(ctx), nextBeginTimeout)
			defer cancel()
			// An error must not hide the commit. The client's own Begin reports a lasting error.
			response.next, _ = begin(ctx, next)
		}
		return response, nil
	}
}

// nextBeginParser remembers the last header, which most commits repeat.
type nextBeginParser struct{ last atomic.Pointer[parsedBegin] }

type parsedBegin struct {
	text    string
	request *gavelv1.BeginTransactionRequest
}

// parseHeader returns nil unless the call uses JSON and has a valid nextBeginHeader.
func (p *nextBeginParser) parseHeader(ctx context.Context) *gavelv1.BeginTransactionRequest {
	call, ok := connect.CallInfoForHandlerContext(ctx)
	if !ok || !strings.HasPrefix(call.RequestHeader().Get("Content-Type"), "application/json") {
		return nil
	}
	text, next := call.RequestHeader().Get(nextBeginHeader), &gavelv1.BeginTransactionRequest{}
	if last := p.last.Load(); last != nil && last.text == text {
		return proto.CloneOf(last.request)
	}
	if text == "" || unmarshalJSON([]byte(text), next) != nil {
		return nil
	}
	next.Ahead = true
	p.last.Store(&parsedBegin{text, next})
	return proto.CloneOf(next)
}

// beginIfSlotsAreFree returns a BeginTransaction that discards its transaction, and returns nil,
// if a database server is short of slots for prepared transactions.
func beginIfSlotsAreFree(s *server.Server) beginMethod {
	return func(
		ctx context.Context, r *gavelv1.BeginTransactionRequest,
	) (*gavelv1.BeginTransactionResponse, error) {
		begun, err := s.BeginTransaction(ctx, r)
		if !begun.GetAsk() {
			return begun, err
		}
		_, err = s.RollbackTransaction(ctx, &gavelv1.RollbackTransactionRequest{
			TransactionId: begun.GetTransactionId(), Unused: true})
		return nil, err
	}
}
