package client

import (
	"context"
	"errors"

	"github.com/gavel-tx/gavel/txn"
)

// Tracer records transactions for a tracing system. Package client/oteltx implements it for
// OpenTelemetry. It is safe for concurrent use.
type Tracer interface {
	// Start begins a child of the span in ctx. The returned context carries the new span and its
	// trace: see txn.WithTrace. end is called once.
	Start(ctx context.Context, s Span) (inside context.Context, end func(SpanEnd))
}

// Trace records transactions with t. Defaults to no tracing.
func Trace(t Tracer) Option { return func(s *settings) { s.tracer = t } }

// Span describes one step of a transaction for a [Tracer].
type Span struct {
	Kind SpanKind
	// Resource is the branch's resource, or empty for a span of the whole transaction.
	Resource string
	// Label is set by the option [Name].
	Label string
}

// SpanKind says what a [Span] is about.
type SpanKind uint8

const (
	// SpanTransaction is one attempt of InTx, from the start of its function to the outcome.
	SpanTransaction SpanKind = iota
	// SpanPart is the work of a called process: see [Client.TakePart].
	SpanPart
	// SpanPrepare prepares a branch.
	SpanPrepare
	// SpanCommit commits a branch without PREPARE: a reader, the only writer, or the delegate.
	SpanCommit
	// SpanDecide asks the coordinator for the decision, until the outcome is known. With
	// txn.AckApplied it includes the end of the branches.
	SpanDecide
)

// SpanEnd is the result of a [Span]. It omits error messages, which may contain application data.
type SpanEnd struct {
	// ID is the transaction. It is zero if the coordinator has assigned none.
	ID txn.ID
	// Outcome is set for SpanTransaction and SpanDecide.
	Outcome txn.Outcome
	// Standing is set for the other kinds. For SpanPart it covers all branches of the part.
	Standing txn.Standing
	// Cause, Resource and SQLState have the same meaning as in [AbortedError].
	Cause    txn.Cause
	Resource string
	SQLState string
}

// startSpan begins a span, if there is a tracer.
func startSpan(ctx context.Context, t Tracer, s Span) (context.Context, func(SpanEnd)) {
	if t == nil {
		return ctx, func(SpanEnd) {}
	}
	return t.Start(ctx, s)
}

// startSpan begins a span of the branch.
func (e *branchEntry) startSpan(
	ctx context.Context, kind SpanKind,
) (context.Context, func(Ending)) {
	if e.tracer == nil {
		return ctx, func(Ending) {}
	}
	ctx, endSpan := e.tracer.Start(ctx, Span{Kind: kind, Resource: e.resource})
	return ctx, func(ending Ending) {
		endSpan(SpanEnd{Standing: ending.Standing, SQLState: ending.SQLState})
	}
}

// txSpanEnd converts the result of InTx.
func txSpanEnd(id txn.ID, err error) SpanEnd {
	if err == nil {
		return SpanEnd{ID: id, Outcome: txn.OutcomeCommitted}
	}
	if a, ok := errors.AsType[*AbortedError](err); ok {
		return SpanEnd{ID: id, Outcome: txn.OutcomeRolledBack, Cause: a.Cause,
			Resource: a.Resource, SQLState: a.SQLState}
	}
	if h, ok := errors.AsType[*HeuristicError](err); ok {
		return SpanEnd{ID: id, Outcome: h.Result.Outcome, Resource: h.Result.Resource}
	}
	return SpanEnd{ID: id, Outcome: txn.OutcomeUnknown}
}

// partSpanEnd converts the result of TakePart.
func partSpanEnd(id txn.ID, err error) SpanEnd {
	if err == nil {
		return SpanEnd{ID: id, Standing: txn.StandingPrepared}
	}
	return SpanEnd{ID: id, Standing: txn.StandingRolledBack, SQLState: sqlState(err)}
}

// errPanicked is the span's error if the function panicked or called runtime.Goexit.
var errPanicked = &AbortedError{Cause: txn.CauseClient}
