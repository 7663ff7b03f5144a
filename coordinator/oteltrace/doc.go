// Package oteltrace creates OpenTelemetry spans for a coordinator and its sidecars:
//
//	tracer := oteltrace.New(provider)
//	defer tracer.Close()
//	c, err := coordinator.Open(ctx, coordinator.Config{Tracer: tracer, …})
//
// The coordinator always records the steps of each transaction. When the transaction finishes, the
// steps become spans with their original timestamps, under the client's span:
//
//	gavel coordinator
//	├─ gavel log decision              until the decision is durable
//	├─ gavel commit bank_a             all attempts, including back-off
//	└─ gavel commit bank_b
//
// If the client sent no trace context, the spans form a new trace, which includes the timings that
// the client reported. A transaction recovered after a restart also gets a new trace. That trace
// links to the client's trace, which may have ended long ago.
//
// The coordinator never waits for an exporter. Up to 1,024 finished transactions are queued, and
// further transactions get no spans.
//
// Attributes contain ids, labels, resource names, outcomes and error codes. They never contain
// database messages, which may quote user data.
package oteltrace
