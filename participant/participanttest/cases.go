package participanttest

import "testing"

// Trait is a difference between resources that the contract allows.
type Trait string

// The traits on which a case can depend; [Traits] explains them.
const (
	TraitProof    Trait = "proof"
	TraitOwners   Trait = "owners"
	TraitShared   Trait = "shared"
	TraitDecided  Trait = "decided"
	TraitOnePhase Trait = "one phase"
	TraitDelegate Trait = "delegate"
)

// Case is one situation of the suite.
type Case struct {
	// Name is the name of its subtest.
	Name string
	// Promise is the promise of docs/internals/promises.md that a resource breaks if it fails the
	// case.
	Promise string
	// Demands describes in one line what the adapter must do.
	Demands string
	// Needs is the trait that Demands requires. If Needs is empty, Demands applies to all
	// resources.
	Needs Trait
	// Instead is the requirement for a resource without the trait. If Instead is empty, the case
	// does not run for such a resource.
	Instead string

	test func(*suite, *testing.T)
}

// Cases returns the cases of the suite, in the order in which it runs them.
//
//nolint:funlen // one case after the other
func Cases() []Case {
	return []Case{
		{Name: "describe", Promise: "S13",
			Demands: "has kind, identity and true capabilities, and a fix with each warning",
			Needs:   TraitProof, Instead: "reports that the resource has no evidence",
			test: (*suite).testDescribe},
		{Name: "commit makes the effect visible, once", Promise: "S14",
			Demands: "a prepared branch shows nothing; its commit shows all, and repeated " +
				"answers Committed",
			Needs: TraitProof, Instead: "repeated answers Gone, and never guesses",
			test: (*suite).testCommit},
		{Name: "rollback leaves nothing", Promise: "S1",
			Demands: "a rolled back branch leaves no effect, and repeated answers RolledBack",
			Needs:   TraitProof, Instead: "repeated answers Gone",
			test: (*suite).testRollback},
		{Name: "prepare is repeatable", Promise: "S14",
			Demands: "a prepared branch votes Yes again, with the same evidence",
			test:    (*suite).testPrepareRepeated},
		{Name: "prepare of what never was is not Yes", Promise: "S3",
			Demands: "no Yes without work, and a reason",
			test:    (*suite).testPrepareUnknown},
		{Name: "failed work is not Yes", Promise: "S3",
			Demands: "work of which a step failed votes No",
			Needs:   TraitDecided,
			Instead: "the process that ran it votes No; the adapter may vote Unknown",
			test:    (*suite).testFailedWork},
		{Name: "abandoned work is not Yes", Promise: "S3",
			Demands: "work whose process ended votes No",
			Needs:   TraitDecided, Instead: "the adapter may vote Unknown",
			test: (*suite).testAbandonedWork},
		{Name: "commit of what never was is no success", Promise: "S16",
			Demands: "“it does not exist” is Gone, not Committed",
			test:    (*suite).testFinishUnknown},
		{Name: "inquire changes nothing", Promise: "S14",
			Demands: "a question leaves a prepared branch prepared",
			test:    (*suite).testInquire},
		{Name: "inquire shows what it saw", Promise: "S2",
			Demands: "a question answers with evidence, or with identity and position where " +
				"nothing is found",
			test: (*suite).testInquireShows},
		{Name: "list is complete and exact", Promise: "L1",
			Demands: "lists every prepared branch once, with identity and slots",
			test:    (*suite).testList},
		{Name: "other logs are not touched", Promise: "S15",
			Demands: "a branch of another log is Foreign, listed, and left alone",
			test:    (*suite).testOtherLogs},
		{Name: "other owners are not touched", Promise: "S15",
			Demands: "a branch that its role may not finish is Foreign and listed as such",
			Needs:   TraitOwners,
			Instead: "every branch can be finished, and is listed so",
			test:    (*suite).testOtherOwners},
		{Name: "an operator rolled it back", Promise: "S16",
			Demands: "answers RolledBack, and never Committed",
			Needs:   TraitProof, Instead: "answers Gone",
			test: func(s *suite, t *testing.T) { s.testResolvedByHand(t, false) }},
		{Name: "an operator committed it", Promise: "S16",
			Demands: "answers Committed, and never RolledBack",
			Needs:   TraitProof, Instead: "answers Gone",
			test: func(s *suite, t *testing.T) { s.testResolvedByHand(t, true) }},
		{Name: "an older epoch is fenced", Promise: "S9",
			Demands: "after a call of a newer epoch, every call of an older one is ErrFenced",
			test:    (*suite).testFenced},
		{Name: "a log that went backwards is refused", Promise: "S13",
			Demands: "a newer epoch with a shorter log is ErrRegression",
			test:    (*suite).testRegression},
		{Name: "a newer epoch takes over", Promise: "S9",
			Demands: "one process at a time finishes branches; a newer epoch takes the right " +
				"over",
			Needs: TraitShared, Instead: "a second process cannot open it",
			test: (*suite).testTakeover},
		{Name: "prepared work survives a crash", Promise: "S5",
			Demands: "a prepared branch survives a power cut, and an unprepared one does not",
			test:    (*suite).testCrash},
		{Name: "answers are in order", Promise: "S1",
			Demands: "one answer for each branch, in their order",
			test:    (*suite).testOrder},
		{Name: "concurrent calls have one effect", Promise: "S14",
			Demands: "the same call many times at once acts once",
			test:    (*suite).testConcurrent},
		{Name: "an ended context leaves a repeatable call", Promise: "S14",
			Demands: "a call that is cut off is Committed or Unknown, and can be repeated",
			test:    (*suite).testContext},
		{Name: "limits are named", Promise: "L7",
			Demands: "256 branches in a call are taken and 257 refused",
			test:    (*suite).testLimits},
		{Name: "slices are not kept", Promise: "S1",
			Demands: "what the caller does to its slices afterwards changes nothing",
			test:    (*suite).testSlices},
		{Name: "a closed resource reports errors", Promise: "S17",
			Demands: "after Close every call is an error, and prepared branches stay prepared",
			test:    (*suite).testClosed},
		{Name: "the description reports one phase", Promise: "S4",
			Demands: "the description reports whether the resource can",
			Needs:   TraitOnePhase,
			Instead: "the description reports no, and a call is an error without effect",
			test:    (*suite).testOnePhaseDescribed},
		{Name: "one phase commits, once", Promise: "S5",
			Demands: "Committed is durable, and the answer again after a crash",
			Needs:   TraitOnePhase,
			test:    (*suite).testOnePhase},
		{Name: "one phase of failed work rolls back", Promise: "S3",
			Demands: "RolledBack, and the answer again after a crash",
			Needs:   TraitOnePhase,
			test:    (*suite).testOnePhaseFailed},
		{Name: "one phase of lost work is no success", Promise: "S16",
			Demands: "RolledBack or Gone, and the same when it is repeated",
			Needs:   TraitOnePhase,
			test:    (*suite).testOnePhaseLost},
		{Name: "one phase commits a prepared branch", Promise: "S14",
			Demands: "a branch that was prepared meanwhile is committed",
			Needs:   TraitOnePhase,
			test:    (*suite).testOnePhasePrepared},
		{Name: "one phase of an older epoch is fenced", Promise: "S9",
			Demands: "once a newer epoch was answered, no late call commits",
			Needs:   TraitOnePhase,
			test:    (*suite).testOnePhaseFenced},
		{Name: "one phase of other logs is refused", Promise: "S15",
			Demands: "Foreign, and nothing is committed",
			Needs:   TraitOnePhase,
			test:    (*suite).testOnePhaseOtherLogs},
		{Name: "concurrent one phases have one effect", Promise: "S14",
			Demands: "the same call many times at once acts once",
			Needs:   TraitOnePhase,
			test:    (*suite).testOnePhaseConcurrent},
		{Name: "the description reports a delegate", Promise: "S4",
			Demands: "the description reports whether the resource can",
			Needs:   TraitDelegate,
			Instead: "the description reports no, and a call is an error without effect",
			test:    (*suite).testDelegateDescribed},
		{Name: "a delegate without its marker never commits", Promise: "S1",
			Demands: "the first question writes “never”, and the client's commit fails, also " +
				"after a crash",
			Needs: TraitDelegate,
			test:  (*suite).testDelegateNever},
		{Name: "a delegate commits with its marker", Promise: "S5",
			Demands: "Committed with the votes of the others, also after a crash and to later " +
				"epochs",
			Needs: TraitDelegate,
			test:  (*suite).testDelegateCommits},
		{Name: "a delegate that just commits is unknown", Promise: "S2",
			Demands: "a marker that may be taken back is Unknown",
			Needs:   TraitDelegate,
			test:    (*suite).testDelegateInProgress},
		{Name: "a delegate that crashes rolls back", Promise: "S1",
			Demands: "with the branch goes its marker",
			Needs:   TraitDelegate,
			test:    (*suite).testDelegateCrashed},
		{Name: "a delegate has one end", Promise: "S1",
			Demands: "client and coordinator at once: both say the same",
			Needs:   TraitDelegate,
			test:    (*suite).testDelegateRaces},
		{Name: "a delegate elsewhere is held", Promise: "S13",
			Demands: "another identity, or its future, decides nothing",
			Needs:   TraitDelegate,
			test:    (*suite).testDelegateHeld},
		{Name: "a delegate of another log is refused", Promise: "S15",
			Demands: "Foreign, and its client can commit",
			Needs:   TraitDelegate,
			test:    (*suite).testDelegateOtherLogs},
		{Name: "a delegate of an older epoch is fenced", Promise: "S9",
			Demands: "ErrFenced, and nothing is decided",
			Needs:   TraitDelegate,
			test:    (*suite).testDelegateFenced},
		{Name: "a delegate's marker is listed until it is removed", Promise: "L7",
			Demands: "markers of commits are listed and removed; one that says never stays",
			Needs:   TraitDelegate,
			test:    (*suite).testDelegateMarkers},
		{Name: "a delegate's limits are named", Promise: "L7",
			Demands: "256 questions and 10,000 removals are taken, one more is refused",
			Needs:   TraitDelegate,
			test:    (*suite).testDelegateLimits},
	}
}
