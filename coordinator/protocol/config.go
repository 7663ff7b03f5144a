package protocol

import (
	"cmp"

	"github.com/gavel-tx/gavel/txn"
)

const second = Instant(1e9)

// Config holds the limits and timeouts of a Machine.
type Config struct {
	// DefaultTimeout and MaxTimeout limit how long a transaction may stay undecided. They default
	// to 30 s and 1 h.
	DefaultTimeout, MaxTimeout Instant
	// VoteTimeout bounds the time from Commit to the last vote. Defaults to 5 s.
	VoteTimeout Instant
	// VoteRetry is the delay before retrying a Prepare whose vote is unknown. Defaults to 100 ms.
	VoteRetry Instant
	// MaxActive limits the running transactions plus the Begins that wait for a sequence. Defaults
	// to 100,000.
	MaxActive int
	// MaxPending limits the branches of one resource that wait for phase two. At the limit, only
	// new transactions that use this resource are rejected. Defaults to 10,000.
	MaxPending int
	// MaxWaiters bounds the callers that wait for one transaction. Defaults to 64.
	MaxWaiters int
	// MaxLocks bounds the named locks that are held at once. Defaults to 10,000.
	MaxLocks int
	// MaxLockWaiters bounds the callers that wait for one named lock. MaxActive bounds the waiters
	// of all locks together. Defaults to 1,000.
	MaxLockWaiters int
	// MaxKeys bounds the retained idempotency keys. Defaults to 1,000,000.
	MaxKeys int
	// TableKeys is how many keys accumulate in memory before a snapshot moves them to a table.
	// Defaults to never.
	TableKeys int
	// Block is the smallest number of sequences reserved at once. Defaults to 1,024.
	Block txn.Seq
	// Leap is how many sequences this epoch skips at its start. The driver picks it at random from
	// [MinLeap, 2*MinLeap). A log restored from an older copy does not know which sequences its
	// lost epochs issued, and the leap avoids reusing them. Defaults to 0.
	Leap txn.Seq
	// Grace is the minimum time between two listings of a prepared branch before a sweep acts on
	// it. The delay spares in-flight branches; safety does not depend on it. Defaults to 2 s.
	Grace Instant
	// Classic disables the parallel and the delegate plan.
	Classic bool
	// Shared means that another process can take the log over while this machine runs. A final
	// answer that only the log's owner can give then waits for Confirmed. Defaults to false.
	Shared bool
	// Retention is the minimum time for which an outcome can be queried. Defaults to 24 h.
	Retention Instant
}

// MinLeap is the minimum Leap. It exceeds the number of sequences that an epoch issues in months,
// and still leaves room for millions of epochs.
const MinLeap txn.Seq = 1 << 36

// maxHoles limits the skipped ranges of sequences (HoleRecord), which take a few bytes each. At the
// limit, a new epoch ignores Config.Leap and raises an alarm, until the oldest holes expire with
// the preceding outcomes.
const maxHoles = 1 << 16

// maxHoleEnd limits the end of a hole, so holes can never exhaust the sequences.
const maxHoleEnd = txn.MaxSeq / 2

// WithDefaults replaces every zero field by its default.
func (c Config) WithDefaults() Config {
	c.DefaultTimeout = cmp.Or(c.DefaultTimeout, 30*second)
	c.MaxTimeout = cmp.Or(c.MaxTimeout, 3600*second)
	c.VoteTimeout = cmp.Or(c.VoteTimeout, 5*second)
	c.VoteRetry = cmp.Or(c.VoteRetry, second/10)
	c.MaxActive = cmp.Or(c.MaxActive, 100_000)
	c.MaxPending = cmp.Or(c.MaxPending, 10_000)
	c.MaxWaiters = cmp.Or(c.MaxWaiters, 64)
	c.MaxLocks = cmp.Or(c.MaxLocks, 10_000)
	c.MaxLockWaiters = cmp.Or(c.MaxLockWaiters, 1000)
	c.MaxKeys = cmp.Or(c.MaxKeys, 1_000_000)
	c.Block = cmp.Or(c.Block, 1024)
	c.Grace = cmp.Or(c.Grace, 2*second)
	c.Retention = cmp.Or(c.Retention, 24*3600*second)
	return c
}
