package protocol

import "github.com/gavel-tx/gavel/txn"

// plan is a commit strategy; its methods are the steps in which the strategies differ. Each plan
// has a file with a diagram and rules, and reuses the steps of the classic plan where it can.
//
// Begin can select the delegate plan, and Commit can select any plan. The default is the classic
// plan. A new plan needs a file, a case in planOf, and a call that selects it.
type plan interface {
	// enlist adds the branches of a Begin that names the transaction, or refuses them.
	enlist(m *Machine, t *transaction, r txn.BeginRequest) error
	// handleVotes applies the votes of a Commit. The transaction is undecided.
	handleVotes(m *Machine, t *transaction, r txn.CommitRequest)
	// onDurable releases the effects that depend on a record about the transaction.
	onDurable(m *Machine, t *transaction, r Record)
	// handleDecision processes the response of a deciding resource while t waits for it.
	handleDecision(m *Machine, t *transaction, b *branch, e Finished)
	// abort rolls an undecided transaction back, as soon as nothing can commit it.
	abort(m *Machine, t *transaction)
	// resume continues a transaction of an earlier epoch. The state is IN_DOUBT if the log has only
	// the plan's opening record, and COMMITTING otherwise.
	resume(m *Machine, t *transaction)

	// openingRecord returns the record that the plan forces before anything can commit without the
	// coordinator. Until COMMIT or ABORT follows, logSaysIfOnlyOpened is the input for Judge.
	openingRecord(c CommitRecord) Record
	logSaysIfOnlyOpened() Says
}

// openingRecord is a record after which a missing COMMIT no longer means abort.
type openingRecord interface {
	Record
	// toCommitRecord returns the COMMIT that may follow, with the fields known so far.
	toCommitRecord() CommitRecord
}

// planOf returns the implementation of a plan. An unset plan maps to the classic plan.
func planOf(p txn.Plan) plan {
	switch p {
	case txn.PlanOnePhase:
		return onePhase{}
	case txn.PlanParallel:
		return parallel{}
	case txn.PlanDelegate:
		return delegate{}
	}
	return classic{}
}
