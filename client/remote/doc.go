// Package remote connects to a coordinator in another process, over gRPC.
//
// A [Client] has the three methods that package client needs (Begin, Commit, Outcome), so an
// application uses an embedded coordinator and a remote one in the same way:
//
//	c, err := remote.Dial("coordinator.internal:7440", remote.WithTLS(files))
//
// # One stream for all calls
//
// The calls of a Client share one gRPC stream, the service's Session, and calls that are made at
// the same time share a message. This costs a fraction of separate calls and does not change what
// they mean:
//
//	call ──▶ queue ──▶ sender ──▶ SessionRequest{calls, cancels} ──▶ coordinator
//	call ◀──────── receiver ◀── SessionResponse{answers} ◀────────────────┘
//
// No timer delays a call: a single call is sent at once, and calls accumulate while a message is
// being sent. A call whose context ends returns at once, and the coordinator is informed. If the
// stream breaks, the effect of every call on it is unknown, as if each response had been lost; the
// next call opens another stream. The coordinator sometimes asks the client to open a new stream;
// no call is lost then. Calls are sent separately through a proxy that does not support streams, if
// they are too large for a shared message, and with [WithSingleCalls].
//
// # Prefetched transactions
//
// If a Client begins two similar transactions within half a second, it prefetches the next one in
// the same message as a Commit. So Begin usually costs no message and no wait. A prefetched
// transaction that is not used within half a second is discarded.
//
// # Several coordinators
//
// If several coordinators share a log in etcd, name all of them, in any order:
//
//	c, err := remote.Dial("g1:7440,g2:7440,g3:7440", remote.WithTLS(files))
//
// One of them owns the log and serves; the others are standbys. The health service of each says
// which it is, and calls go to the owner. When another coordinator takes over, the connection to
// the last owner is closed, and running calls are retried at the new one, as after a restart.
//
// The address may also be a TCP load balancer. If a call is retried or waits for half a second, the
// client checks its connection, and replaces it if only a new connection reaches the owner.
//
// # Retries
//
// After a lost response, the effect of a call is unknown. The client retries with exponential
// backoff and jitter:
//
//	Commit     until the answer is final or the context ends. Then the error wraps txn.ErrUnknown.
//	Begin      for a limited time: a transaction whose id was lost leaves no trace
//	others     for a limited time
//	Execute    with an idempotency key as Commit, without one only if the call was not received
//
// So a coordinator may restart, or start after its clients. If a call has never had a connection,
// its error is a [*ConnectError]; [WithQuickRefusal] returns it at once. The error of an
// administrative operation wraps [ErrUnconfirmed] if an attempt may have taken effect.
//
// What Commit returns:
//
//	result                        meaning
//	Committed                     the decision is durable
//	RolledBack                    the coordinator reported the rollback; no changes remain
//	Heuristic…, Forgotten         final; check the data
//	error with txn.ErrUnknown     unknown: call Outcome later
//	any other error               the commit was refused or never sent, and changed nothing
//
// A timeout is never reported as RolledBack. Nor is a refusal that follows an unanswered attempt,
// or a commit of the delegate: "there is no such transaction" may then come from a coordinator that
// lost its log, so the outcome is reported as unknown.
package remote
