package service

import "context"

// Journal is where a [Resource] stores its state: small entries in the order of their keys, changed
// in transactions. Keys have at most 64 bytes, values at most 1 KiB. Only one Resource of one
// process uses a journal; opening it a second time must fail. It is safe for concurrent use.
type Journal interface {
	// Update runs f in one serializable transaction, which is durable when Update returns nil. If f
	// returns an error, Update rolls everything back and returns that error. After any other error
	// it is not known whether the transaction was committed. Update may roll back and call f again.
	// If Joins is true, the context of f carries the database transaction for the service to use.
	Update(ctx context.Context, f func(ctx context.Context, tx Tx) error) error
	// View runs f on a consistent, durable state. F must not call Put.
	View(ctx context.Context, f func(tx Tx) error) error
	// Joins reports whether the service's own changes can be part of the transactions of Update.
	Joins() bool
}

// DurabilityChecker is a [Journal] that can detect that a crash would lose its updates. While it
// reports a problem, coordinators begin no branches at the service.
type DurabilityChecker interface {
	// CheckDurability describes the problem, or returns "". After an error the result is unknown.
	CheckDurability(ctx context.Context) (problem string, err error)
}

// Tx is a transaction of a [Journal]. It does not keep the slices that it is given. Slices that it
// returns are valid until the transaction ends. Neither side changes them.
type Tx interface {
	// Get returns the value under key, or nil if there is none.
	Get(key []byte) ([]byte, error)
	// Put writes an entry. A nil value removes it.
	Put(key, value []byte) error
	// Scan calls f for the entries whose keys begin with prefix, in the order of their keys, until
	// f returns false or an error. F must not call Put.
	Scan(prefix []byte, f func(key, value []byte) (more bool, err error)) error
}
