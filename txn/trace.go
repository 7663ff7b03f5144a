package txn

import (
	"context"
	"encoding/hex"
)

// Trace is a span context as defined by W3C Trace Context. It links the spans of several processes
// into one trace. The zero Trace means none.
type Trace struct {
	// ID identifies the trace. Span is the parent of further spans.
	ID   [16]byte
	Span [8]byte
	// Flags holds the W3C trace flags. The lowest bit means that the trace is sampled.
	Flags byte
	// Local reports whether the coordinator started the trace because the client sent no trace. It
	// is not sent to other processes.
	Local bool
}

// traceFlags are the flags that the standard defines.
const traceFlags = 0x03

// traceparentLen is the length of a traceparent: version, trace, span and flags.
const traceparentLen = 2 + 1 + 32 + 1 + 16 + 1 + 2

// ParseTrace parses a traceparent header. It returns the zero Trace if the header is missing or
// invalid.
func ParseTrace(traceparent string) Trace {
	h := traceparent
	if len(h) < traceparentLen || h[2] != '-' || h[35] != '-' || h[52] != '-' {
		return Trace{}
	}
	var version, flags [1]byte
	var t Trace
	for _, field := range []struct {
		to   []byte
		text string
	}{{version[:], h[:2]}, {t.ID[:], h[3:35]}, {t.Span[:], h[36:52]}, {flags[:], h[53:55]}} {
		if !lowerHex(field.to, field.text) {
			return Trace{}
		}
	}
	// A later version may have more fields, after another dash.
	longer := len(h) > traceparentLen
	if version[0] == 0xff || longer && (version[0] == 0 || h[traceparentLen] != '-') ||
		t.ID == [16]byte{} || t.Span == [8]byte{} {
		return Trace{}
	}
	t.Flags = flags[0] & traceFlags
	return t
}

// lowerHex decodes text, which must not have upper-case letters.
func lowerHex(to []byte, text string) bool {
	for i := range len(text) {
		if c := text[i]; c >= 'A' && c <= 'F' {
			return false
		}
	}
	_, err := hex.Decode(to, []byte(text))
	return err == nil
}

// String returns the header traceparent, or an empty string for the zero Trace.
func (t Trace) String() string {
	if t.IsZero() {
		return ""
	}
	return "00-" + t.TraceID() + "-" + hex.EncodeToString(t.Span[:]) + "-" +
		hex.EncodeToString([]byte{t.Flags})
}

// TraceID returns the 32-character trace id, or an empty string for the zero Trace.
func (t Trace) TraceID() string {
	if t.IsZero() {
		return ""
	}
	return hex.EncodeToString(t.ID[:])
}

// IsZero reports whether there is no trace.
func (t Trace) IsZero() bool { return t.ID == [16]byte{} }

// Sampled reports whether the trace is recorded.
func (t Trace) Sampled() bool { return t.Flags&1 != 0 }

type traceKey struct{}

// WithTrace returns a context for requests that belong to a span. Coordinators and their clients
// read the trace from the context.
func WithTrace(ctx context.Context, t Trace) context.Context {
	return context.WithValue(ctx, traceKey{}, t)
}

// TraceOf returns the trace of a context, or the zero Trace.
func TraceOf(ctx context.Context) Trace {
	t, _ := ctx.Value(traceKey{}).(Trace)
	return t
}
