package txn

import "time"

// The limits of named locks.
const (
	// MaxLockNameLen limits names and labels, in bytes.
	MaxLockNameLen = 128
	// MinLockSessionLen and MaxLockSessionLen limit the names of sessions, in bytes.
	MinLockSessionLen, MaxLockSessionLen = 16, 64
	// MinLockTTL and MaxLockTTL limit leases.
	MinLockTTL = time.Second
	MaxLockTTL = time.Hour
	// DefaultLockTTL is the lease duration if a request sets no TTL.
	DefaultLockTTL = 15 * time.Second
	// MaxLockWait limits the wait for a lock.
	MaxLockWait = time.Hour
)

// LockRequest acquires a lock, or renews or releases the grant that Token identifies.
type LockRequest struct {
	Name string
	// Either Session or ID names the holder. Session must be unique, and have 16 to 64 characters.
	Session string
	ID      ID
	// Token is the fencing token of a lock that the caller already holds.
	Token uint64
	// TTL is how long a session's lock lasts without renewal. Zero means DefaultLockTTL.
	TTL time.Duration
	// Wait is the longest wait. Zero rejects the request if the lock is not free.
	Wait time.Duration
	// Label is shown to operators.
	Label string
	// AtLeast is the duration from client.LockAtLeast. The SDK implements it with leases, and the
	// coordinator ignores it.
	AtLeast time.Duration
}

// Lock is a named lock that is held.
type Lock struct {
	Name string
	// Token increases with each grant of the lock, even across restarts and failovers.
	Token uint64
	// Left is the remaining time of a session's lease.
	Left time.Duration
	// ID is the transaction that holds the lock, or zero.
	ID ID
	// Label is the label that the holder supplied. Principal is the holder's authenticated name.
	Label, Principal string
	// Waiting is the number of waiting callers.
	Waiting int
	// Log is the log that granted the lock, or zero if the coordinator does not report it.
	Log LogID
}

// LockToken is the fencing token of a lock. After a write under a token, the database rejects lower
// tokens.
type LockToken struct {
	Name  string
	Token uint64
}

// LockLostState is the SQLSTATE with which a database rejects a token after it has seen a higher
// token. Codes that start with the letters I to Z are available to applications.
const LockLostState = "LOCKL"

// LockTakenState is the SQLSTATE with which a database rejects a token because another log uses the
// lock's name there.
const LockTakenState = "LOCKO"

// LockQueueRequest selects locks with their queues, by name.
type LockQueueRequest struct {
	// Prefix selects the names that start with it. After selects the names that sort after it.
	Prefix, After string
	// OnlyContended omits the locks that no caller waits for.
	OnlyContended bool
	// Limit is the maximum number of locks to return. MaxWaiters is the maximum number of waiters
	// to return for each lock.
	Limit, MaxWaiters int
}

// LockQueue is a held lock with the callers that wait for it.
type LockQueue struct {
	Lock

	// Held is the time since the grant. If IsInherited is set, the grant is older than the
	// coordinator's epoch, and Held is the time since the epoch began.
	Held        time.Duration
	IsInherited bool
	// Waiters lists the first waiters, in the order in which they will get the lock.
	Waiters []LockWaiter
}

// LockWaiter is a caller that waits for a lock. Its identifying fields mean the same as in [Lock].
type LockWaiter struct {
	ID               ID
	Label, Principal string
	// Waited is the time since the caller joined the queue. Left is the time until its wait
	// expires.
	Waited, Left time.Duration
}
