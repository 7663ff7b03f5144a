package txn

// ResolveRequest commits or rolls back branches that recovery leaves to an operator.
type ResolveRequest struct {
	ID ID
	// Branch selects a single branch. Zero selects all branches that wait for an operator.
	Branch BranchNo
	// Commit is true to commit the branches, and false to roll them back.
	Commit bool
	// DryRun returns the planned actions and changes nothing.
	DryRun bool
	// ETag must be the ETag of the last dry run. If anything has changed since, the request has no
	// effect.
	ETag string
	// ContradictLog accepts actions that contradict the log. The transaction is then heuristic.
	ContradictLog bool
	// Principal names the operator, in at most MaxReasonLen bytes of printable text.
	Principal string
	// Reason is the operator's reason, in 1 to MaxReasonLen bytes of printable text. It is optional
	// in a dry run.
	Reason string
}

// Resolution says what a [ResolveRequest] does, or would do.
type Resolution struct {
	// Actions has one element for each branch.
	Actions []ResolveAction
	// ETag identifies the state of the transaction and its open branches before the actions.
	ETag string
}

// ResolveAction describes the operation on one branch.
type ResolveAction struct {
	Branch   BranchNo
	Resource string
	Name     Name
	Commit   bool
	// Found says where the branch was left, and why recovery does not end it.
	Found string
	// Contradicts says how the action contradicts the log. It is empty if it does not.
	Contradicts string
	// Ordered reports whether an earlier request has ordered this action, and the resource has not
	// run it yet.
	Ordered bool
	// Statement is the statement for the resource, as an operator would write it. Effect describes
	// its result. Statement is empty at a delegate, whose branch no statement can change.
	Statement, Effect string
}
