package mutants

// Promise is one thing that must hold, in words for users.
type Promise struct {
	// ID is S1, S2, … for safety and L1, L2, … for liveness.
	ID, Words string
}

// Promises lists what is promised.
func Promises() []Promise {
	return []Promise{
		{"S1", "never is one branch committed and another of the same transaction rolled back"},
		{"S2", "no two observers ever get different final answers"},
		{"S3", "committed only if every branch is positively known to be prepared"},
		{"S4", "without faults, and if all vote yes, it is committed"},
		{"S5", "what was told committed is committed after every crash"},
		{"S6", "the decision is durable before it is sent or told"},
		{"S7", "no record means abort only where the log is known to be complete"},
		{"S8", "a commit is forgotten only after every branch is proven finished"},
		{"S9", "whoever was deposed changes nothing any more"},
		{"S10", "an append of unknown result is neither commit nor abort"},
		{"S11", "damage to the log is detected, and never taken for its end"},
		{"S12", "a torn tail is no damage, and is fixed unattended"},
		{"S13", "an empty, older, copied or foreign log rolls nothing back"},
		{"S14", "repeated requests act once, and get the same answer"},
		{"S15", "prepared transactions that are not ours are never touched"},
		{"S16", "a branch that ended otherwise is shown, and never called committed"},
		{"S17", "a client is told what happened, or that it is unknown"},
		{"S18", "a client decides only its own transactions"},
		{"S19", "a version that cannot read a record does not start"},
		{"S20", "a committed message arrives, in the order of its key, and its work is done once"},
		{"S21", "a consistent read shows a transaction at all of its databases, or at none"},
		{"S22", "a named lock has one holder at a time, and each grant a higher token"},
		{"S23", "a transaction's lock lasts until its branches have ended"},
		{"S24", "after a barrier, a database shows every commit that was seen at another one"},
		{"L1", "once faults have ended, nothing of ours stays prepared"},
		{"L2", "a dead resource holds up nobody else"},
		{"L3", "a restart has loaded every decision before it answers"},
		{"L4", "on a full disk new work is refused and running work ends"},
		{"L6", "a stalled disk is noticed"},
		{"L7", "nothing grows without a limit"},
		{"L8", "what an application abandons is rolled back at its deadline"},
		{"L9", "no fault needs a person that does not have to"},
		{"L10", "a barrier waits for no undecided transaction, and not long for a dead client"},
	}
}
