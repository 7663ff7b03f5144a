package txn

import "fmt"

// Vote states whether a branch can commit.
type Vote uint8

const (
	// VoteUnknown means that the branch may or may not be prepared. Causes are a lost connection, a
	// timeout, a restarted participant, or a warning in the response. This vote counts neither as
	// Yes nor as No.
	VoteUnknown Vote = iota
	// VoteYes means that the resource manager itself confirmed that the branch is durably prepared.
	VoteYes
	// VoteNo means that the branch has ended without effect. A process may vote No only if it ran
	// the branch and observed its end, or if it knows that no process can ever vote Yes.
	VoteNo
	// VoteReadOnly means that the branch changed nothing and has ended. It needs no COMMIT from the
	// coordinator.
	VoteReadOnly
	// VoteCommitted means that the delegate's branch is durably committed, together with its
	// marker. Only the delegate may have this vote.
	VoteCommitted
)

// Identity identifies a database, whatever its address. For PostgreSQL it is the cluster's system
// identifier and the database's oid. The zero Identity means unknown.
type Identity struct {
	System   uint64
	Database uint32
}

// IsZero reports whether the identity is unknown.
func (i Identity) IsZero() bool { return i == Identity{} }

// String returns the identity as SYSTEM/DATABASE.
func (i Identity) String() string { return fmt.Sprintf("%d/%d", i.System, i.Database) }

// Position is a point in the history of a resource. It consists of a timeline and a durable
// position on that timeline. The timeline increases with each failover or restore. If a resource
// shows a lower position than before, it was restored or is a former primary.
type Position struct {
	Timeline uint32
	LSN      uint64
}

// Before reports whether p is on a lower timeline than q, or at a lower position on the same
// timeline. Only a restored backup or a former primary goes backwards.
func (p Position) Before(q Position) bool {
	return p.Timeline < q.Timeline || p.Timeline == q.Timeline && p.LSN < q.LSN
}

// Evidence is collected when a branch is prepared. If the branch later disappears, the evidence
// shows whether it was committed, rolled back by another program, or lost. Evidence is proof only
// if the prepare was acknowledged, because databases reuse transaction numbers after a crash. The
// zero Evidence means none.
type Evidence struct {
	Identity
	Position
	// XID is the resource's own number of the branch's transaction (PostgreSQL: xid8). Zero means
	// none.
	XID uint64
}

// IsZero reports whether there is no evidence.
func (e Evidence) IsZero() bool { return e == Evidence{} }

// Standing is the state of a branch at its resource, as far as the resource can prove it.
type Standing uint8

const (
	// StandingUnknown means that the resource did not respond, or its response proves nothing. Ask
	// again.
	StandingUnknown Standing = iota
	// StandingPrepared means that the branch is prepared and waits for the decision.
	StandingPrepared
	// StandingCommitted means that the response or the evidence proves a commit.
	StandingCommitted
	// StandingRolledBack means that the response or the evidence proves a rollback.
	StandingRolledBack
	// StandingGone means that the correct primary no longer has the prepared branch, and nothing
	// proves its outcome.
	StandingGone
	// StandingHeld means that the resource's responses must not be used, and an operator must
	// decide. The resource has another identity than at the vote, has a lower timeline or position,
	// or denies access to its history.
	StandingHeld
	// StandingForeign means that the branch exists, but this role or database must not finish it.
	StandingForeign
)

// Outcome is how a global transaction ended.
type Outcome uint8

const (
	// OutcomeUnknown means that this process does not know the outcome, or does not know it yet.
	// Ask again.
	OutcomeUnknown Outcome = iota
	// OutcomeCommitted means that the decision to commit is durable, so every branch commits.
	OutcomeCommitted
	// OutcomeRolledBack means that none of the transaction's changes remain.
	OutcomeRolledBack
	// OutcomeHeuristicCommit means that all branches were committed against a decision to roll
	// back.
	OutcomeHeuristicCommit
	// OutcomeHeuristicRollback means that all branches were rolled back against a decision to
	// commit.
	OutcomeHeuristicRollback
	// OutcomeHeuristicMixed means that some branches were committed, others rolled back.
	OutcomeHeuristicMixed
	// OutcomeHeuristicHazard means that a branch disappeared, and nothing proves how it ended.
	OutcomeHeuristicHazard
	// OutcomeForgotten means that the transaction is older than the retention, and its outcome is
	// no longer kept.
	OutcomeForgotten
)

// IsHeuristic reports whether the databases may disagree, so the data must be checked.
func (o Outcome) IsHeuristic() bool {
	return o >= OutcomeHeuristicCommit && o <= OutcomeHeuristicHazard
}

// State is the state of a global transaction.
//
//	ACTIVE ─▶ PREPARING ─▶ DECIDING ─▶ COMMITTING ─▶ COMMITTED
//	   └──────────┴──────▶ ROLLING_BACK ─▶ ROLLED_BACK
//	after a restart, if the log alone does not have the outcome: IN_DOUBT
//	if a branch ended against the decision: HEURISTIC ─▶ CLOSED, by an operator
type State uint8

// The states of a global transaction. From StateDeciding until the commit record is durable, the
// transaction cannot be aborted, and callers receive an unknown outcome.
const (
	StateUnknown State = iota
	StateActive
	StatePreparing
	StateDeciding
	StateCommitting
	StateCommitted
	StateRollingBack
	StateRolledBack
	// StateInDoubt means that the coordinator has restarted, and its log does not determine the
	// outcome. The coordinator is asking the resources.
	StateInDoubt
	StateHeuristic
	// StateClosed means that the outcome is heuristic, and an operator has closed the transaction.
	StateClosed
)

// BranchState is the state of a branch, as its coordinator knows it.
type BranchState uint8

// The states of a branch.
const (
	BranchUnknown BranchState = iota
	BranchEnlisted
	BranchPrepared
	BranchReadOnly
	BranchCommitted
	BranchRolledBack
	BranchHeuristicCommit
	BranchHeuristicRollback
	BranchHeuristicHazard
)

// Plan is how a transaction is decided.
type Plan uint8

const (
	// PlanUnset means that no plan has been chosen yet.
	PlanUnset Plan = iota
	// PlanNone means that no branch wrote anything, and nothing is logged.
	PlanNone
	// PlanOnePhase means that one branch wrote; its own commit is the decision.
	PlanOnePhase
	// PlanClassic uses presumed abort. The forced COMMIT record is the decision.
	PlanClassic
	// PlanParallel forces the INTENT record in parallel with the prepares. The transaction is
	// committed once the intent is durable and all branches that it lists have voted Yes.
	PlanParallel
	// PlanDelegate means that one branch decides. It is committed without being prepared, and the
	// marker that commits with it is the decision.
	PlanDelegate
)

// AckLevel is when Commit reports "committed" to its caller.
type AckLevel uint8

const (
	// AckApplied waits until every branch is committed, so the caller can read its own writes. It
	// is the default. If the wait times out, the result is a commit with pending branches.
	AckApplied AckLevel = iota
	// AckDecided waits only until the decision is durable.
	AckDecided
)

// String returns the name of the vote in JSON, logs and tables. Other values are INVALID(n).
func (v Vote) String() string {
	return word(int(v), "UNKNOWN", "YES", "NO", "READ_ONLY", "COMMITTED")
}

// String returns the name of the standing in responses of adapters.
func (s Standing) String() string {
	return word(
		int(s),
		"UNKNOWN",
		"PREPARED",
		"COMMITTED",
		"ROLLED_BACK",
		"GONE",
		"HELD",
		"FOREIGN",
	)
}

// String returns the name of the outcome in the API, in JSON and in commands.
func (o Outcome) String() string {
	return word(
		int(o),
		"UNKNOWN",
		"COMMITTED",
		"ROLLED_BACK",
		"HEURISTIC_COMMIT",
		"HEURISTIC_ROLLBACK",
		"HEURISTIC_MIXED",
		"HEURISTIC_HAZARD",
		"OUTCOME_FORGOTTEN",
	)
}

// String returns the name of the state that gavel tx and the API show.
func (s State) String() string {
	return word(int(s), "UNKNOWN", "ACTIVE", "PREPARING", "DECIDING", "COMMITTING", "COMMITTED",
		"ROLLING_BACK", "ROLLED_BACK", "IN_DOUBT", "HEURISTIC", "CLOSED")
}

// String returns the name of the state that gavel tx and the API show.
func (s BranchState) String() string {
	return word(int(s), "UNKNOWN", "ENLISTED", "PREPARED", "READ_ONLY", "COMMITTED", "ROLLED_BACK",
		"HEURISTIC_COMMIT", "HEURISTIC_ROLLBACK", "HEURISTIC_HAZARD")
}

// String returns the name of the plan, UNSET before one was chosen.
func (p Plan) String() string {
	return word(int(p), "UNSET", "NONE", "ONE_PHASE", "CLASSIC", "PARALLEL", "DELEGATE")
}

// String returns the name of the level, as requests use it.
func (a AckLevel) String() string { return word(int(a), "APPLIED", "DECIDED") }

func word(i int, words ...string) string {
	if i < len(words) {
		return words[i]
	}
	return fmt.Sprintf("INVALID(%d)", i)
}
