package client

import (
	"context"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// FencedBranch is implemented by branches at databases that can check fencing tokens. Work under a
// lock is refused at other databases.
type FencedBranch interface {
	Branch
	// Fenced reports whether the branch enforces its [LockTokens]: it cannot commit if a newer
	// token was used at its database, and branches with a newer token see all of its changes.
	Fenced() bool
}

type lockKey struct{}

// LockTokens returns the lock tokens of ctx's transaction. Without a transaction, it returns the
// tokens that a new transaction would inherit from ctx.
func LockTokens(ctx context.Context) []txn.LockToken {
	if t := txFrom(ctx); t != nil {
		return t.lockTokens()
	}
	locks, _ := ctx.Value(lockKey{}).([]txn.LockToken)
	return locks
}

// WithLockToken returns a copy of ctx for work under a lock that another process holds. The command
// `gavel lock`, for example, passes the token to the program that it runs. The context does not end
// when the lock is lost, but transactions with it fail then. Give the copy to InTx: a transaction
// that has begun without the token does not check it, and so can only roll back.
func WithLockToken(ctx context.Context, l txn.LockToken) context.Context {
	if t := txFrom(ctx); t != nil {
		t.fail(fmt.Errorf("client: the token of lock %.80q came after the transaction had begun, "+
			"whose databases do not check it; use WithLockToken before InTx", l.Name))
	}
	return context.WithValue(ctx, lockKey{}, append(slices.Clip(LockTokens(ctx)), l))
}

type lockLogKey struct{}

// WithLockLog returns a copy of ctx that names the log which has granted its locks: `gavel lock`
// passes it in GAVEL_LOCK_LOG. A database then refuses a lock whose name another log uses there.
func WithLockLog(ctx context.Context, log txn.LogID) context.Context {
	return context.WithValue(ctx, lockLogKey{}, log)
}

// LockLog returns the log that has granted the locks of ctx, or zero if that is not known.
func LockLog(ctx context.Context) txn.LogID {
	log, _ := ctx.Value(lockLogKey{}).(txn.LogID)
	if t := txFrom(ctx); t != nil && log == 0 && len(t.lockTokens()) > 0 {
		return t.registrar.txID().Log()
	}
	return log
}

// Is matches [ErrLockLost] if a database has rejected a token, possibly in a called process. That
// includes a lock whose name another log uses: after an adoption, the successor has another log.
func (e *AbortedError) Is(target error) bool {
	return target == ErrLockLost &&
		(e.SQLState == txn.LockLostState || e.SQLState == txn.LockTakenState)
}

// noTransactionError returns the error for a statement outside of a transaction. Under a lock the
// error is not ErrNoTransaction, so AllowAutocommit cannot bypass the token check.
func noTransactionError(ctx context.Context) error {
	if locks := LockTokens(ctx); len(locks) > 0 {
		return fmt.Errorf("client: the token of lock %.80q is checked only within InTx, so the "+
			"statement was not sent; use the context that InTx gives to its function",
			locks[0].Name)
	}
	return ErrNoTransaction
}

// checkCallAllowed rejects a call if the transaction has snapshots or runs under a leased lock,
// because the called process receives neither snapshots nor tokens. A transaction's own lock needs
// no token there, because it is held until the called process's branches have ended too.
func (t *transaction) checkCallAllowed() (err error) {
	switch {
	case t.settings.global.hasSnapshots():
		err = fmt.Errorf("%w: a called process cannot share the snapshots of GlobalIsolation, so "+
			"the call was not sent; use the level %q, or make the call with Detach", ErrNoSnapshot,
			ReadCommitted)
	case t.settings.global.isSerializable():
		err = errSerializableCall
	case len(t.inheritedLocks) > 0:
		err = fmt.Errorf("client: a called process cannot check the token of lock %.80q, so the "+
			"call was not sent; take the lock within InTx instead, or make the call with Detach",
			t.inheritedLocks[0].Name)
	default:
		return nil
	}
	t.fail(err)
	return err
}

// lockTokens returns the inherited tokens and the tokens of the transaction's own locks.
func (t *transaction) lockTokens() []txn.LockToken {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Concat(t.inheritedLocks, t.mu.lockTokens)
}

// requireFencing rolls back and rejects a branch that cannot check the tokens of leased locks. The
// transaction's own locks need no check at such a database, because no holder of an older token can
// work there.
func requireFencing(ctx context.Context, b Branch, resource string, locks []txn.LockToken) error {
	if f, ok := b.(FencedBranch); len(locks) == 0 || ok && f.Fenced() {
		return nil
	}
	discardBranch(ctx, b)
	return fmt.Errorf("client: %s cannot check the token of lock %.80q, so a holder that has lost "+
		"the lock could change data there; take the lock within InTx instead", resource,
		locks[0].Name)
}
