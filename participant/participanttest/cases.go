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
			Demands: "reports its kind, identity and actual capabilities, and a fix for each " +
				"warning",
			Needs: TraitProof, Instead: "reports that the resource has no evidence",
			test: (*suite).testDescribe},
		{Name: "commit makes the effect visible, once", Promise: "S14",
			Demands: "changes are invisible until the commit; a retried commit returns Committed",
			Needs:   TraitProof, Instead: "a retry returns Gone",
			test: (*suite).testCommit},
		{Name: "rollback leaves nothing", Promise: "S1",
			Demands: "a rollback leaves no changes; a retry returns RolledBack",
			Needs:   TraitProof, Instead: "a retry returns Gone",
			test: (*suite).testRollback},
		{Name: "prepare is repeatable", Promise: "S14",
			Demands: "a prepared branch votes Yes again, with the same evidence",
			test:    (*suite).testPrepareRepeated},
		{Name: "prepare of what never was is not Yes", Promise: "S3",
			Demands: "an unknown branch does not vote Yes, and the vote gives a reason",
			test:    (*suite).testPrepareUnknown},
		{Name: "failed work is not Yes", Promise: "S3",
			Demands: "a branch with a failed step votes No",
			Needs:   TraitDecided,
			Instead: "the process that ran it votes No; the adapter may vote Unknown",
			test:    (*suite).testFailedWork},
		{Name: "abandoned work is not Yes", Promise: "S3",
			Demands: "a branch whose process has exited votes No",
			Needs:   TraitDecided, Instead: "the adapter may vote Unknown",
			test: (*suite).testAbandonedWork},
		{Name: "commit of what never was is no success", Promise: "S16",
			Demands: "a missing branch is Gone, not Committed",
			test:    (*suite).testFinishUnknown},
		{Name: "inquire changes nothing", Promise: "S14",
			Demands: "an inquiry leaves a prepared branch prepared",
			test:    (*suite).testInquire},
		{Name: "inquire shows what it saw", Promise: "S2",
			Demands: "an inquiry returns evidence, or the resource's identity and position if " +
				"the branch is missing",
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
			Instead: "every branch is listed as one that the adapter can finish",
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
			Demands: "after a call from a newer epoch, calls from older epochs return ErrFenced",
			test:    (*suite).testFenced},
		{Name: "a log that went backwards is refused", Promise: "S13",
			Demands: "a newer epoch with a shorter log is ErrRegression",
			test:    (*suite).testRegression},
		{Name: "a newer epoch takes over", Promise: "S9",
			Demands: "one process at a time finishes branches; a newer epoch takes over",
			Needs:   TraitShared, Instead: "a second process cannot open it",
			test: (*suite).testTakeover},
		{Name: "prepared work survives a crash", Promise: "S5",
			Demands: "a prepared branch survives a power cut, and an unprepared one does not",
			test:    (*suite).testCrash},
		{Name: "answers are in order", Promise: "S1",
			Demands: "returns one result per branch, in request order",
			test:    (*suite).testOrder},
		{Name: "concurrent calls have one effect", Promise: "S14",
			Demands: "identical concurrent calls take effect once",
			test:    (*suite).testConcurrent},
		{Name: "an ended context leaves a repeatable call", Promise: "S14",
			Demands: "a cancelled call returns Committed or Unknown, and can be retried",
			test:    (*suite).testContext},
		{Name: "limits are named", Promise: "L7",
			Demands: "a call accepts 256 branches and rejects 257",
			test:    (*suite).testLimits},
		{Name: "slices are not kept", Promise: "S1",
			Demands: "the caller can safely modify its slices after a call",
			test:    (*suite).testSlices},
		{Name: "a closed resource reports errors", Promise: "S17",
			Demands: "after Close every call is an error, and prepared branches stay prepared",
			test:    (*suite).testClosed},
		{Name: "the description reports one phase", Promise: "S4",
			Demands: "the description reports the capability",
			Needs:   TraitOnePhase,
			Instead: "the capability is not reported, and a call fails without effect",
			test:    (*suite).testOnePhaseDescribed},
		{Name: "one phase commits, once", Promise: "S5",
			Demands: "returns Committed, including on a retry after a crash",
			Needs:   TraitOnePhase,
			test:    (*suite).testOnePhase},
		{Name: "one phase of failed work rolls back", Promise: "S3",
			Demands: "returns RolledBack, including on a retry after a crash",
			Needs:   TraitOnePhase,
			test:    (*suite).testOnePhaseFailed},
		{Name: "one phase of lost work is no success", Promise: "S16",
			Demands: "returns RolledBack or Gone, and the same on a retry",
			Needs:   TraitOnePhase,
			test:    (*suite).testOnePhaseLost},
		{Name: "one phase commits a prepared branch", Promise: "S14",
			Demands: "a branch that was prepared meanwhile is committed",
			Needs:   TraitOnePhase,
			test:    (*suite).testOnePhasePrepared},
		{Name: "one phase of an older epoch is fenced", Promise: "S9",
			Demands: "after a call from a newer epoch, a late call cannot commit",
			Needs:   TraitOnePhase,
			test:    (*suite).testOnePhaseFenced},
		{Name: "one phase of other logs is refused", Promise: "S15",
			Demands: "Foreign, and nothing is committed",
			Needs:   TraitOnePhase,
			test:    (*suite).testOnePhaseOtherLogs},
		{Name: "concurrent one phases have one effect", Promise: "S14",
			Demands: "identical concurrent calls take effect once",
			Needs:   TraitOnePhase,
			test:    (*suite).testOnePhaseConcurrent},
		{Name: "the description reports a delegate", Promise: "S4",
			Demands: "the description reports the capability",
			Needs:   TraitDelegate,
			Instead: "the capability is not reported, and a call fails without effect",
			test:    (*suite).testDelegateDescribed},
		{Name: "a delegate without its marker never commits", Promise: "S1",
			Demands: "the first inquiry writes a “never” marker, so the client's commit fails, " +
				"even after a crash",
			Needs: TraitDelegate,
			test:  (*suite).testDelegateNever},
		{Name: "a delegate commits with its marker", Promise: "S5",
			Demands: "returns Committed with the other votes, even after a crash or in a later " +
				"epoch",
			Needs: TraitDelegate,
			test:  (*suite).testDelegateCommits},
		{Name: "a delegate that just commits is unknown", Promise: "S2",
			Demands: "returns Unknown while the marker can still be rolled back",
			Needs:   TraitDelegate,
			test:    (*suite).testDelegateInProgress},
		{Name: "a delegate that crashes rolls back", Promise: "S1",
			Demands: "the marker is rolled back with the branch",
			Needs:   TraitDelegate,
			test:    (*suite).testDelegateCrashed},
		{Name: "a delegate has one end", Promise: "S1",
			Demands: "a racing client and coordinator get the same outcome",
			Needs:   TraitDelegate,
			test:    (*suite).testDelegateRaces},
		{Name: "a delegate elsewhere is held", Promise: "S13",
			Demands: "nothing is decided if the resource has another identity or has lost history",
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
			Demands: "commit markers are listed and removed; a “never” marker stays",
			Needs:   TraitDelegate,
			test:    (*suite).testDelegateMarkers},
		{Name: "a delegate's limits are named", Promise: "L7",
			Demands: "a call accepts at most 256 inquiries or 10,000 removals",
			Needs:   TraitDelegate,
			test:    (*suite).testDelegateLimits},
	}
}
