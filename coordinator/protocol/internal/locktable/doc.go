// Package locktable is the state machine of named locks: leases, queues and fencing tokens.
//
// A [Table] processes calls and clock ticks, and returns records for the log and replies
// ([Table.Ready]). It knows a transaction only by its id. Each lock is free, or has one holder and
// a queue:
//
//	Acquire ─▶ free ──▶ LOCK ─durable─▶ reply, with its token; the lease begins
//	            └ held ─▶ queue ─▶ UNLOCK of the holder, LOCK of the next ─durable─▶ reply
//
// A paused holder may continue after its lease has expired. Fencing tokens then protect the data:
// data that was written under one token rejects all lower tokens. The rules:
//
//	L1  A grant is answered when its record is durable. So no token is given twice, and a
//	    coordinator that has lost its log grants nothing.
//	L2  Tokens increase across epochs. They start above the last durable token and follow the
//	    clock, because a restored or replaced log does not know which tokens were issued.
//	L3  A transaction's lock is released when its branches have ended, not at the decision, so the
//	    next holder sees all changes.
//	L4  A new epoch restarts every lease, because the holder may have renewed it at the very end
//	    of the previous epoch, and renewals are not recorded.
//	L5  A reply without a record, such as the reply to a renewal, waits until the coordinator has
//	    proven that it still owned the log after the request.
//	L6  A reply that a lock is lost or released waits until UNLOCK is durable. Otherwise a restart
//	    would block the lock for another lease, on behalf of a holder that has given it up.
//
// The queue is only in memory. After a restart the callers retry.
package locktable
