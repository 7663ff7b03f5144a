package client

import (
	"context"
	"errors"

	"github.com/gavel-tx/gavel/txn"
)

// Untangler is implemented by Deciders that detect deadlocks across databases. Without it, such a
// deadlock lasts until a [Timeout] expires.
type Untangler interface {
	// AwaitDeadlock blocks until the waiting transaction is chosen as a deadlock victim. When ctx
	// ends, it returns nil or an error. The caller must cancel ctx when the lock wait is over.
	AwaitDeadlock(ctx context.Context, w txn.LockWait) (*txn.Deadlock, error)
}

// GiveWay is called by a branch that waits for a lock. It blocks, and returns true if the
// transaction of ctx is chosen as the victim of a deadlock across databases. The branch must then
// cancel its statement, and the transaction can only roll back. Cancel ctx when the lock wait is
// over. GiveWay fills in w.ID. It also returns true if the database has stopped responding.
func GiveWay(ctx context.Context, w txn.LockWait) bool {
	t := txFrom(ctx)
	if t == nil {
		return false
	}
	u, ok := t.client.decider.(Untangler)
	w.ID = t.registrar.txID()
	if !ok || w.ID.IsZero() {
		return false
	}
	d, err := u.AwaitDeadlock(ctx, w)
	if ctx.Err() == nil && t.registrar.outage.record(err) {
		t.fail(err)
		return true
	}
	if d == nil || err != nil || ctx.Err() != nil {
		return false // The lock wait may have ended while the response was in flight.
	}
	t.mu.Lock()
	t.mu.deadlock = d
	t.mu.Unlock()
	t.fail(d)
	return true
}

// annotateDeadlock adds the deadlock or the outage to a victim's error, which otherwise shows only
// a cancelled statement.
func (t *transaction) annotateDeadlock(err error) error {
	t.mu.Lock()
	d := t.mu.deadlock
	t.mu.Unlock()
	a, ok := err.(*AbortedError)
	if ok {
		t.registrar.outage.annotate(a)
	}
	if d == nil || !ok {
		return err
	}
	a.Reason, a.SQLState, a.Retryable = d.Error(), d.SQLState(), true
	a.Err = errors.Join(d, a.Err)
	return a
}
