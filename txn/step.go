package txn

import "time"

// StepKind says what a [Step] was about.
type StepKind uint8

// The kinds of steps.
const (
	StepUnknown StepKind = iota
	// StepWork is the client's own work at a resource, such as its SQL.
	StepWork
	// StepPrepare prepares a branch.
	StepPrepare
	// StepIntent makes durable that the transaction may be decided without the log.
	StepIntent
	// StepDecision makes the decision durable.
	StepDecision
	// StepCommit and StepRollback send a branch its outcome.
	StepCommit
	StepRollback
	// StepInquire asks a resource how a branch stands, or how the transaction was decided there.
	StepInquire
)

// String returns the word for the kind in JSON.
func (k StepKind) String() string {
	return word(int(k), "UNKNOWN", "WORK", "PREPARE", "INTENT", "DECISION", "COMMIT", "ROLLBACK",
		"INQUIRE")
}

// Step is one step of a transaction, as its coordinator has seen it.
type Step struct {
	Kind StepKind
	// Branch is the branch that the step was about, or 0 if it was about the whole transaction.
	Branch BranchNo
	// Start is the time from [Details.Begun] to the beginning of the step.
	Start time.Duration
	// Took is how long the step took. The sum of several tries includes the pauses between them.
	Took time.Duration
	// Running: the step has not ended.
	Running bool
	// Tries is the number of tries that the step sums up, at least 1.
	Tries int
	// Error says why the step failed, or its last try. It is empty for one that succeeded.
	Error string
	// Reported: the client has measured the step. Only the coordinator itself knows that.
	Reported bool
}

// Details is what a coordinator knows about a transaction, for operators.
type Details struct {
	Result
	// Begun is when it began, by the coordinator's clock. It is only for display, and zero if it is
	// not known. Begun and Age include work that the client did before it called the coordinator.
	Begun time.Time
	// TraceID is the id of its trace at a tracing system: see [Trace]. It is empty if there is
	// none, or if the coordinator does not remember it.
	TraceID string
	// Steps are in the order in which they began. The coordinator keeps them in memory: those of
	// transactions that run, and of the last ones that have ended.
	Steps []Step
	// Waiting has the resources at which sessions wait for branches, or which did not tell.
	Waiting []Waiting
	// Recovered: an earlier coordinator began the transaction, and the log holds no times. Begun is
	// then when this coordinator took it over, and earlier steps are missing.
	Recovered bool
	// GroupSize is that of [CommitRequest], for as long as the coordinator remembers the steps.
	GroupSize uint32
	// Facts has the branches that may have changed data, if one ended against the decision.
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
	// Kind is that of the resource, such as "postgres".
	Kind string
	// Evidence names the database. Its XID is zero if the number is not known.
	Evidence Evidence
}
