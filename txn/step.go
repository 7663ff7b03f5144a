package txn

import "time"

// StepKind is the operation of a [Step].
type StepKind uint8

// The kinds of steps.
const (
	StepUnknown StepKind = iota
	// StepWork is the client's own work at a resource, such as its SQL.
	StepWork
	// StepPrepare prepares a branch.
	StepPrepare
	// StepIntent durably records that the transaction may be decided without the log.
	StepIntent
	// StepDecision makes the decision durable.
	StepDecision
	// StepCommit and StepRollback send a branch its outcome.
	StepCommit
	StepRollback
	// StepInquire asks a resource for the state of a branch, or for the decision stored there.
	StepInquire
)

// String returns the name of the kind in JSON.
func (k StepKind) String() string {
	return word(int(k), "UNKNOWN", "WORK", "PREPARE", "INTENT", "DECISION", "COMMIT", "ROLLBACK",
		"INQUIRE")
}

// Step is one step of a transaction, as observed by its coordinator.
type Step struct {
	Kind StepKind
	// Branch is the step's branch, or 0 if the step applies to the whole transaction.
	Branch BranchNo
	// Start is the time from [Details.Begun] to the beginning of the step.
	Start time.Duration
	// Took is the duration of the step, including the pauses between attempts.
	Took time.Duration
	// Running reports whether the step is still in progress.
	Running bool
	// Tries is the number of attempts that the step summarizes, at least 1.
	Tries int
	// Error is the error of the last attempt. It is empty if the step succeeded.
	Error string
	// Reported is true if the client measured the step. It is set only in the coordinator's
	// process.
	Reported bool
}

// Details is what a coordinator knows about a transaction, for operators.
type Details struct {
	Result
	// Begun is when the transaction began, by the coordinator's clock, or zero if unknown. It is
	// only for display. Begun and Age include work that the client did before it called the
	// coordinator.
	Begun time.Time
	// TraceID identifies the transaction's [Trace]. It is empty if there is no trace, or if the
	// coordinator no longer has the id.
	TraceID string
	// Steps is sorted by start time. The coordinator keeps steps in memory for running and recently
	// finished transactions.
	Steps []Step
	// Waiting lists the resources at which sessions wait for branches, and the resources that could
	// not report their waits.
	Waiting []Waiting
	// Recovered reports whether an earlier coordinator began the transaction. The log stores no
	// times, so Begun is then the time of the takeover, and earlier steps are missing.
	Recovered bool
	// GroupSize is the value of [CommitRequest.GroupSize]. The coordinator keeps it as long as the
	// steps.
	GroupSize uint32
	// Facts lists the branches that may have changed data. It is set if a branch ended against the
	// decision.
	Facts []BranchFacts
	// ClientAddress is the network address from which a running transaction was begun. It is empty
	// for a client in the coordinator's process, and may belong to a proxy.
	ClientAddress string
	// Deadline is when the transaction expires, by the coordinator's clock. It is zero once the
	// transaction is decided.
	Deadline time.Time
}

// BranchFacts identify a branch within its resource.
type BranchFacts struct {
	Branch BranchNo
	// Kind is the kind of the resource, such as "postgres".
	Kind string
	// Evidence names the database. Its XID is zero if the number is not known.
	Evidence Evidence
}
