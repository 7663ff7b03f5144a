// Package span has what the spans of client and coordinator share: the names of their attributes,
// and what makes a text fit to be one.
package span

import (
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/gavel-tx/gavel/txn"
)

// The attributes of spans. State is how a branch stands. SQLState has the name that OpenTelemetry
// gives to the error codes of databases.
const (
	Transaction = "gavel.transaction.id"
	Label       = "gavel.transaction.label"
	Outcome     = "gavel.transaction.outcome"
	Cause       = "gavel.transaction.cause"
	Plan        = "gavel.transaction.plan"
	Resource    = "gavel.resource"
	State       = "gavel.branch.state"
	Tries       = "gavel.tries"
	SQLState    = "db.response.status_code"
)

// maxText bounds an attribute, in bytes.
const maxText = 256

// Text adds an attribute, unless the text is empty. What cannot be printed, or is not UTF-8, would
// make a receiver refuse all spans that are sent together.
func Text(to []attribute.KeyValue, key, text string) []attribute.KeyValue {
	if text == "" {
		return to
	}
	text = strings.ToValidUTF8(text[:min(len(text), maxText)], "\uFFFD")
	text = strings.Map(func(r rune) rune {
		if txn.IsPrintable(r) {
			return r
		}
		return '\uFFFD'
	}, text)
	return append(to, attribute.String(key, text))
}

// TraceOf is the context of a span as a Trace.
func TraceOf(c trace.SpanContext) txn.Trace {
	if !c.IsValid() {
		return txn.Trace{}
	}
	return txn.Trace{ID: c.TraceID(), Span: c.SpanID(), Flags: byte(c.TraceFlags()) & 3}
}

// Remote is a Trace as the context of a span of another process.
func Remote(t txn.Trace) trace.SpanContext {
	return trace.NewSpanContext(trace.SpanContextConfig{TraceID: t.ID, SpanID: t.Span,
		TraceFlags: trace.TraceFlags(t.Flags), Remote: true})
}
