package coordinator

import (
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// Tracer receives the transactions that have ended, for a tracing system.
type Tracer interface {
	// Ended reports a finished transaction. It is called from the loop, and must not block. The
	// Tracer owns d.Steps. trace is the client's span, or zero if the client sent none. If
	// recovered is true, the transaction began before this coordinator started, and the steps cover
	// only its recovery.
	Ended(d txn.Details, trace txn.Trace, recovered bool)
}

// TraceObserver is a [TrafficObserver] that also receives the trace of each event, for exemplars.
// For a sampled trace, these methods are called instead of their untraced counterparts.
type TraceObserver interface {
	TrafficObserver
	// TransactionTraced is TransactionDone with a trace.
	TransactionTraced(outcome txn.Outcome, cause txn.Cause, age time.Duration, t txn.Trace)
	// AnsweredTraced is Answered with a trace.
	AnsweredTraced(took time.Duration, t txn.Trace)
	// CalledTraced is Called with a trace. The call may also have covered other transactions.
	CalledTraced(resource, operation string, took time.Duration, err error, t txn.Trace)
}
