// Package core is a coordinator without goroutines, clock or I/O. The core adds resource queues,
// sweeps, registration, retries and snapshots to the protocol state machine.
//
//	            Tick, Request, Answered, Persisted          Work
//	driver ───────────────────────────────▶ Core ──────────────────▶ driver
//	                                         │  │ Calls to resources, Replies, Notes, Lines
//	                      protocol.Machine ◀─┘  └─▶ Log.Append
//
// A driver performs the I/O. It executes the calls in Work with a timeout and returns their
// responses, reports when appends are durable, and delivers replies to callers. Package coordinator
// is a driver with goroutines and the real clock; the simulation uses a random number generator.
// The same inputs always produce the same Work.
//
// An effect that depends on a record appears in Work only after the record is durable.
package core
