package coordinator

import (
	"context"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// Caller identifies a client for access control. A transaction belongs to the caller that began it.
// The zero Caller has all permissions, and stands for a program that embeds the coordinator.
type Caller struct {
	// Name is the client's authenticated name.
	Name string
	// Quota, if not zero, is how many transactions of this client may run at a time.
	Quota int
	// May reports whether the client may perform an operation on a transaction owned by principal.
	// The coordinator's loop calls May, so it must not block. Defaults to denying all operations.
	May func(principal string, to Act) bool
	// MayUse reports whether the client may use a resource. The refusal of an unknown resource
	// suggests only these resources. It does not authorize a request. Defaults to all resources.
	MayUse func(resource string) bool
}

// Act is an operation that a client performs on a transaction.
type Act uint8

// The operations that access control distinguishes.
const (
	// ActRead reads the status of the transaction.
	ActRead Act = iota
	// ActJoin enlists branches of another process.
	ActJoin
	// ActRollBack rolls the transaction back.
	ActRollBack
	// ActDecide commits, or enlists branches for the client that began the transaction.
	ActDecide
)

// String returns the verb that error messages use for the operation.
func (a Act) String() string { return [...]string{"read", "join", "roll back", "decide"}[a] }

type callerKey struct{}

// WithCaller returns a context for a client's requests. The methods of Coordinator reject
// unauthorized operations with PERMISSION_DENIED.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerOf returns the client of a request, or the zero Caller.
func CallerOf(ctx context.Context) Caller {
	c, _ := ctx.Value(callerKey{}).(Caller)
	return c
}

// isAllowed reports whether the caller may perform act on a transaction owned by principal. If the
// owner is unknown, every caller is allowed: the transaction is decided, and only its outcome can
// be read.
func (c Caller) isAllowed(principal string, act Act) bool {
	return c.Name == "" || principal == "" || principal == c.Name ||
		c.May != nil && c.May(principal, act)
}

// ReadsAll reports whether the caller may read all transactions. This permission also covers the
// status of the coordinator's databases.
func (c Caller) ReadsAll() bool { return c.Name == "" || c.May != nil && c.May("", ActRead) }

// authorize returns an error if the caller lacks permission for the request.
func (c Caller) authorize(m *protocol.Machine, e protocol.Event) error {
	if c.Name == "" {
		return nil
	}
	var id txn.ID
	act := ActDecide
	switch e := e.(type) {
	case protocol.Begin:
		if id = e.Request.ID; e.Request.Part != "" {
			act = ActJoin
		}
	case protocol.Commit:
		id = e.Request.ID
	case protocol.Rollback:
		id, act = e.ID, ActRollBack
	case protocol.Ask:
		id, act = e.ID, ActRead
	case protocol.LockCall:
		id, act = e.Request.ID, ActJoin
	case protocol.AwaitCommits:
		id, act = e.Request.ID, ActJoin
	}
	if c.isAllowed(m.Principal(id), act) {
		return nil
	}
	return deniedError(id, act)
}

func deniedError(id txn.ID, act Act) error {
	return txn.Refusef(txn.ReasonDenied, "transaction_id", "%s belongs to another client, and "+
		"this one may not %s it", id, act)
}
