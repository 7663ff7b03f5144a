// Package remote connects a coordinator to a participant in another process over gRPC. [Server]
// serves any participant.Resource, and [Client] implements participant.Resource by calling a
// Server.
//
//	coordinator ── Client ══ ParticipantService ══ Server ── Resource (postgres, kv, …)
//
// The sentinel errors of package participant are preserved across the connection. After any other
// error, the state of the branches is unknown. A response with a missing or unexpected element is
// treated as an error.
//
// # Fencing
//
// Every call carries the coordinator's fence. Before it calls the resource, the server rejects a
// replaced coordinator (participant.ErrFenced) and a restored log (participant.ErrRegression). The
// server stores the highest fences in a file. The client sends Hello before the first call of each
// epoch, so the participant can first drop the unprepared work of older epochs.
//
// A call from the old coordinator may still be running after the new coordinator's Hello. That is
// harmless. A commit carries a durable decision, which the new coordinator has read from the log. A
// rollback concerns an undecided transaction, which the new coordinator also presumes aborted. A
// prepare at worst creates an orphan, which the sweep finds.
//
// A one-phase commit is the exception, because the call itself decides. The server cannot revoke an
// admitted call, so a participant.OnePhaser must check the fence atomically with the commit.
//
// A late Decide call to a participant.Delegate also decides, but is harmless. A transaction has
// only one marker, and the new coordinator reads the outcome from that same marker. The old
// coordinator removes only the markers of transactions whose outcome is in the log.
package remote
