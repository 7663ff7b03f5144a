package txn

// Barrier asks the coordinator to wait until a branch's database has caught up. When the call
// returns, that database shows every transaction whose changes or released locks the other branches
// could have seen before the call.
type Barrier struct {
	ID ID
	// Branch is the branch that is about to run a statement. Send zero before the transaction first
	// calls another process. Such a barrier does not wait. Afterwards, the transaction rolls back
	// if a part's branch votes without having passed a barrier.
	Branch BranchNo
}

// SerializationFailure is the SQLSTATE of a transaction that was rolled back to keep its isolation
// level. The whole transaction can be run again.
const SerializationFailure = "40001"
