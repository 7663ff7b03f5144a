package client

import "context"

// HasTransaction reports whether ctx carries a transaction of InTx or ReadTx.
func HasTransaction(ctx context.Context) bool { return txFrom(ctx) != nil }

// SetGroupSize records, for operators, how many group members share the transaction of ctx. It is
// for database objects. The coordinator then decides the transaction, as after [IDFrom], but
// SetGroupSize does not wait for it. Without a transaction the error is [ErrNoTransaction].
func SetGroupSize(ctx context.Context, size uint32) error {
	t := globalTxFrom(ctx)
	if t == nil {
		return ErrNoTransaction
	}
	t.groupSize.Store(size)
	return t.requireCoordinator()
}
