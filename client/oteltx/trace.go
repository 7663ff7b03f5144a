package oteltx

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/base/span"
	"github.com/gavel-tx/gavel/txn"
)

// scope is the name of this instrumentation.
const scope = "github.com/gavel-tx/gavel/client/oteltx"

// Trace returns an option that records spans with provider, such as otel.GetTracerProvider().
func Trace(provider trace.TracerProvider) client.Option {
	return client.Trace(tracer{provider.Tracer(scope)})
}

type tracer struct{ trace.Tracer }

// spanNames has the span names, without the resource suffix.
var spanNames = map[client.SpanKind]string{
	client.SpanTransaction: "gavel transaction", client.SpanPart: "gavel part",
	client.SpanPrepare: "gavel prepare", client.SpanCommit: "gavel commit",
	client.SpanDecide: "gavel decide",
}

// Start implements client.Tracer.
func (t tracer) Start(
	ctx context.Context, s client.Span,
) (inside context.Context, end func(client.SpanEnd)) {
	name := spanNames[s.Kind]
	if s.Resource != "" {
		name += " " + s.Resource
	}
	kind := trace.SpanKindClient
	if s.Kind == client.SpanTransaction || s.Kind == client.SpanPart {
		kind = trace.SpanKindInternal
	}
	ctx, otelSpan := t.Tracer.Start(ctx, name, trace.WithSpanKind(kind))
	if otelSpan.IsRecording() {
		otelSpan.SetAttributes(span.Text(span.Text(nil, span.Resource, s.Resource),
			span.Label, s.Label)...)
	}
	return txn.WithTrace(ctx, span.TraceOf(otelSpan.SpanContext())), func(e client.SpanEnd) {
		if otelSpan.IsRecording() {
			recordEnd(otelSpan, e)
		}
		otelSpan.End()
	}
}

// recordEnd sets a span's attributes and status. An application's own rollback is not an error.
func recordEnd(otelSpan trace.Span, e client.SpanEnd) {
	var attrs []attribute.KeyValue
	if !e.ID.IsZero() {
		attrs = span.Text(attrs, span.Transaction, e.ID.String())
	}
	if e.Standing != txn.StandingUnknown {
		attrs = span.Text(attrs, span.State, e.Standing.String())
	} else {
		attrs = span.Text(attrs, span.Outcome, e.Outcome.String())
	}
	attrs = span.Text(attrs, span.Cause, string(e.Cause))
	attrs = span.Text(attrs, span.Resource, e.Resource)
	attrs = span.Text(attrs, span.SQLState, e.SQLState)
	otelSpan.SetAttributes(attrs...)
	switch {
	case e.Standing == txn.StandingPrepared, e.Standing == txn.StandingCommitted,
		e.Outcome == txn.OutcomeCommitted:
	case e.Cause != txn.CauseClient || e.SQLState != "":
		otelSpan.SetStatus(codes.Error, statusDescription(e))
	}
}

// statusDescription returns the cause, or else the state of the branch or transaction.
func statusDescription(e client.SpanEnd) string {
	switch {
	case e.Cause != "":
		return string(e.Cause)
	case e.Standing != txn.StandingUnknown:
		return e.Standing.String()
	}
	return e.Outcome.String()
}
