package oteltrace

import (
	"context"
	"path"
	"strings"
	"time"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/internal/base/span"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// Begin is a gRPC interceptor for a coordinator's server. It starts a trace for each transaction
// whose client sent no trace context. The transaction then has a trace id from the start, and
// sidecars can add spans to the trace.
func (t *Tracer) Begin(
	ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler,
) (any, error) {
	switch request.(type) {
	case *gavelv1.BeginTransactionRequest, *gavelv1.ExecuteTransactionRequest:
	default:
		return next(ctx, request)
	}
	if ctx = transport.Traced(ctx); !txn.TraceOf(ctx).IsZero() {
		return next(ctx, request)
	}
	ctx, root := t.tracer.Start(ctx, "gavel begin", trace.WithNewRoot(),
		trace.WithSpanKind(trace.SpanKindServer))
	defer root.End()
	own := span.TraceOf(root.SpanContext())
	own.Local = true
	return next(txn.WithTrace(ctx, own), request)
}

// Participant returns a gRPC interceptor for a sidecar's server. One call can cover many
// transactions, so each traced branch gets a span in its own transaction's trace.
func Participant(provider trace.TracerProvider, resource string) grpc.UnaryServerInterceptor {
	tracer := provider.Tracer(scope)
	return func(
		ctx context.Context, request any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler,
	) (any, error) {
		r, ok := request.(interface{ GetBranches() []*gavelv1.BranchRef })
		if !ok {
			return next(ctx, request)
		}
		from := time.Now()
		answer, err := next(ctx, request)
		to := time.Now()
		name := "gavel participant " + strings.ToLower(path.Base(info.FullMethod)) + " " + resource
		for i, b := range r.GetBranches() {
			parent := txn.ParseTrace(b.GetTraceparent())
			if parent.IsZero() {
				continue
			}
			parentCtx := trace.ContextWithRemoteSpanContext(context.Background(),
				span.Remote(parent))
			_, branchSpan := tracer.Start(parentCtx, name, trace.WithTimestamp(from),
				trace.WithSpanKind(trace.SpanKindServer))
			if branchSpan.IsRecording() {
				annotateBranchSpan(branchSpan, resource, b, branchState(answer, i), err)
			}
			branchSpan.End(trace.WithTimestamp(to))
		}
		return answer, err
	}
}

func annotateBranchSpan(
	branchSpan trace.Span, resource string, b *gavelv1.BranchRef, state string, err error,
) {
	all := span.Text(span.Text(nil, span.Resource, resource), span.State, state)
	if name, err := txn.ParseName(b.GetPreparedName()); err == nil {
		all = span.Text(all, span.Transaction, name.ID().String())
	}
	branchSpan.SetAttributes(all...)
	if err != nil {
		branchSpan.SetStatus(codes.Error, "the call failed")
	}
}

// branchState returns the state or vote of the branch at index i of a response, or "".
func branchState(answer any, i int) string {
	switch a := answer.(type) {
	case interface{ GetFindings() []*gavelv1.Finding }:
		if all := a.GetFindings(); i < len(all) {
			return strings.TrimPrefix(all[i].GetStanding().String(), "STANDING_")
		}
	case interface {
		GetVotes() []*gavelv1.PreparedVote
	}:
		if all := a.GetVotes(); i < len(all) {
			return strings.TrimPrefix(all[i].GetVote().String(), "VOTE_")
		}
	}
	return ""
}
