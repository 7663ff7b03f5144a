package client

import "context"

// HasTransaction reports whether ctx carries a transaction of InTx or ReadTx.
func HasTransaction(ctx context.Context) bool { return txFrom(ctx) != nil }

// SetGroupSize notes how many transactions of the application share that of ctx, for operators.
// The coordinator then decides it, as after [IDFrom], but the call does not wait for that. It is
// for database objects. Without a transaction the error is [ErrNoTransaction].
func SetGroupSize(ctx context.Context, size uint32) error {
	t := globalTxFrom(ctx)
	if t == nil {
		return ErrNoTransaction
	}
	t.groupSize.Store(size)
	return t.requireCoordinator()
}
