package mutants

// Promise is one thing that must hold, in words for users.
type Promise struct {
	// ID is S1, S2, … for safety and L1, L2, … for liveness.
	ID, Words string
}

// Promises lists what is promised.
func Promises() []Promise {
	return []Promise{
		{"S1", "a transaction never has both a committed and a rolled back branch"},
		{"S2", "all observers get the same final outcome"},
		{"S3", "a transaction commits only if every branch is known to be prepared"},
		{"S4", "a transaction commits if all branches vote Yes and nothing fails"},
		{"S5", "an acknowledged commit survives every crash"},
		{"S6", "a decision is durable before a resource or client receives it"},
		{"S7", "a missing record means abort only if the log is known to be complete"},
		{"S8", "a commit is forgotten only after every branch is proven finished"},
		{"S9", "a coordinator that has been replaced cannot change anything"},
		{"S10", "a log write with an unknown result counts as neither commit nor abort"},
		{"S11", "damage to the log is detected, and never mistaken for the end of the log"},
		{"S12", "an incomplete last write to the log is repaired automatically"},
		{"S13", "an empty, outdated, copied or foreign log never causes a rollback"},
		{"S14", "a retried request takes effect once, and gets the same response"},
		{"S15", "gavel never touches prepared transactions that it does not own"},
		{"S16", "a branch that ended against the decision is reported, never as committed"},
		{"S17", "a client receives the true outcome, or learns that the outcome is unknown"},
		{"S18", "a client decides only its own transactions"},
		{"S19", "a coordinator does not start on a log with records that it cannot read"},
		{"S20", "committed messages arrive in order per key, and each is processed once"},
		{"S21", "a consistent read shows a transaction at all of its databases, or at none"},
		{"S22", "a named lock has one holder at a time, and each grant has a higher token"},
		{"S23", "a transaction's lock lasts until its branches have ended"},
		{"S24", "after a barrier, a database shows every commit that was seen in another database"},
		{"S25", "committed serializable transactions have a serial order across databases"},
		{"L1", "once failures stop, every branch that gavel prepared is finished"},
		{"L2", "an unavailable resource does not block transactions that do not use it"},
		{"L3", "a restarted coordinator loads every decision before it answers requests"},
		{"L4", "on a full disk, new transactions are rejected and running ones finish"},
		{"L6", "a stalled disk is detected"},
		{"L7", "nothing grows without a limit"},
		{"L8", "an abandoned transaction is rolled back at its deadline"},
		{"L9", "a failure needs an operator only if automatic recovery is impossible"},
		{"L10", "a barrier never waits for an undecided transaction, and waits only briefly for " +
			"a dead client"},
	}
}
