// Package kvtx lets the key-value store of participant/kv take part in transactions of package
// client. The first operation opens the branch, which commits with the other branches.
//
//	stock := kvtx.New("stock", store)
//	err := c.InTx(ctx, func(ctx context.Context) error {
//		_, err := stock.Add(ctx, "apples", -1, kvtx.AtLeast(0))
//		return err
//	})
//
// The store keeps a branch's work under the name that the coordinator assigned. The coordinator
// gets the vote from the store, not from this process. So the coordinator decides every transaction
// that uses a store, even if the transaction has no other branch.
//
// # Isolation
//
// Transactions are serializable. A branch records its reads. If another transaction has changed or
// is changing those keys at prepare time, the store votes No with SQLSTATE 40001, and the
// client.AbortedError is Retryable.
package kvtx
