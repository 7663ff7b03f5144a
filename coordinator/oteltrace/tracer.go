package oteltrace

import (
	"context"
	"strings"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/base/span"
	"github.com/gavel-tx/gavel/txn"
)

// scope is the name of this instrumentation.
const scope = "github.com/gavel-tx/gavel/coordinator/oteltrace"

// maxQueued limits the finished transactions whose spans have not been created yet.
const maxQueued = 1024

// Tracer is a coordinator.Tracer. Its methods are safe for concurrent use.
type Tracer struct {
	tracer trace.Tracer
	queue  chan finishedTx
	stop   chan struct{}
	once   sync.Once
	wg     sync.WaitGroup
}

// finishedTx is a transaction that is queued for span creation.
type finishedTx struct {
	txn.Details
	trace     txn.Trace
	recovered bool
}

var _ coordinator.Tracer = (*Tracer)(nil)

// New returns a Tracer that creates spans with provider. Call Close to stop its goroutine.
func New(provider trace.TracerProvider) *Tracer {
	t := &Tracer{tracer: provider.Tracer(scope), queue: make(chan finishedTx, maxQueued),
		stop: make(chan struct{})}
	t.wg.Go(t.run)
	return t
}

// Close creates the spans of all queued transactions, and stops the Tracer. It does not close the
// provider. Close is idempotent.
func (t *Tracer) Close() {
	t.once.Do(func() { close(t.stop) })
	t.wg.Wait()
}

// Ended implements coordinator.Tracer.
func (t *Tracer) Ended(d txn.Details, trace txn.Trace, recovered bool) {
	select {
	case t.queue <- finishedTx{d, trace, recovered}:
	default:
	}
}

func (t *Tracer) run() {
	for {
		select {
		case e := <-t.queue:
			t.emitSpans(e)
		case <-t.stop:
			for {
				select {
				case e := <-t.queue:
					t.emitSpans(e)
				default:
					return
				}
			}
		}
	}
}

func (t *Tracer) emitSpans(e finishedTx) {
	options := []trace.SpanStartOption{trace.WithTimestamp(e.Begun),
		trace.WithSpanKind(trace.SpanKindServer)}
	ctx := context.Background()
	switch {
	case e.recovered && !e.trace.IsZero():
		options = append(options, trace.WithLinks(trace.Link{SpanContext: span.Remote(e.trace)}))
	case !e.recovered:
		ctx = trace.ContextWithRemoteSpanContext(ctx, span.Remote(e.trace))
	}
	ctx, txSpan := t.tracer.Start(ctx, "gavel coordinator", options...)
	defer txSpan.End(trace.WithTimestamp(e.Begun.Add(e.Age)))
	if !txSpan.IsRecording() {
		return
	}
	txSpan.SetAttributes(e.spanAttributes()...)
	if e.Outcome != txn.OutcomeCommitted && e.Cause != txn.CauseClient {
		txSpan.SetStatus(codes.Error, string(e.Cause))
	}
	names := map[txn.BranchNo]string{}
	for _, b := range e.Branches {
		names[b.Branch] = b.Resource
	}
	for _, s := range e.Steps {
		// A client with tracing creates more accurate spans for its own work.
		if !s.Reported || e.trace.IsZero() || e.trace.Local {
			t.emitStepSpan(ctx, e.Begun, s, names[s.Branch])
		}
	}
}

func (e finishedTx) spanAttributes() []attribute.KeyValue {
	all := []attribute.KeyValue{attribute.Bool("gavel.recovered", e.recovered)}
	for _, a := range [][2]string{{span.Transaction, e.ID.String()}, {span.Label, e.Label},
		{span.Outcome, e.Outcome.String()}, {span.Plan, e.Plan.String()},
		{span.Cause, string(e.Cause)}, {span.Resource, e.Resource}, {span.SQLState, e.SQLState}} {
		all = span.Text(all, a[0], a[1])
	}
	return all
}

// emitStepSpan creates the span of one step. It does not export the step's error text.
func (t *Tracer) emitStepSpan(ctx context.Context, begun time.Time, s txn.Step, resource string) {
	name, kind := "gavel "+strings.ToLower(s.Kind.String())+" "+resource, trace.SpanKindClient
	if s.Branch == 0 {
		name, kind = "gavel log "+strings.ToLower(s.Kind.String()), trace.SpanKindInternal
	}
	from := begun.Add(s.Start)
	_, stepSpan := t.tracer.Start(ctx, name, trace.WithTimestamp(from), trace.WithSpanKind(kind))
	stepSpan.SetAttributes(span.Text([]attribute.KeyValue{attribute.Int(span.Tries, s.Tries)},
		span.Resource, resource)...)
	if s.Error != "" {
		stepSpan.SetStatus(codes.Error, "see gavel tx show")
	}
	stepSpan.End(trace.WithTimestamp(from.Add(s.Took)))
}
