package participanttest

import (
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Proof is how an adapter can prove the outcome of a branch that is no longer prepared.
type Proof uint8

const (
	// ProofNone means that the adapter has no proof and must return Gone.
	ProofNone Proof = iota
	// ProofEvidence means that the adapter needs the vote's evidence, and returns Gone without it.
	ProofEvidence
	// ProofMemory means that the adapter stores outcomes durably and needs no evidence.
	ProofMemory
)

// String returns the name used in reports.
func (p Proof) String() string { return [...]string{"no proof", "evidence", "memory"}[p] }

// Traits describes the differences between resources that the contract allows.
type Traits struct {
	// Proof is the strongest proof that the adapter has.
	Proof Proof
	// Shared means that several processes can have the resource open at the same time. Otherwise a
	// second Open must fail.
	Shared bool
	// OnePhase means that the adapter is a participant.OnePhaser. Otherwise its description must
	// say so, and if it has the method, the call must fail.
	OnePhase bool
	// Delegate means that the adapter is a participant.Delegate, the resource under test is set up
	// for it, and Decide and Mark of the Harness are set. Otherwise its description must say so,
	// and if it has the methods, the calls must fail.
	Delegate bool
	// Undecided means that Prepare may answer Unknown for a branch that failed or was abandoned,
	// because another process ran it. Otherwise the answer must be No.
	Undecided bool
}

// Work is one branch in which an application has written, and which is not prepared.
type Work interface {
	// Prepare prepares the branch in the resource's own way, as its application or its adapter
	// does, and returns the vote of the process that did it.
	Prepare(t *testing.T) participant.Vote
	// Fail makes one of the branch's steps fail, with an error that the application ignores.
	Fail(t *testing.T)
	// Abandon ends the process or session that runs the branch, before it is prepared.
	Abandon(t *testing.T)
}

// Harness is a resource manager under test. All functions except Foreign, Decide and Mark must be
// set. They end the test if they fail. The suite uses one resource for all its cases, one after the
// other, with new names and keys each time.
type Harness struct {
	// Open returns an adapter to the resource, as a separate process would have it: two adapters
	// share only the resource itself. The suite closes it if it is a participant.Closer.
	Open func(t *testing.T) (participant.Resource, error)
	// Begin starts a branch under name and writes one effect in it, which Effect finds under key.
	// Adapters that run the branch themselves need the resource and the fence; others ignore them.
	Begin func(t *testing.T, r participant.Resource, f txn.Fence, name txn.Name, key string) Work
	// Effect reports whether the effect under key is visible to other readers. It must not wait for
	// branches.
	Effect func(t *testing.T, r participant.Resource, key string) bool
	// Resolve finishes a prepared branch without the adapter, as an operator would.
	Resolve func(t *testing.T, r participant.Resource, name txn.Name, commit bool)
	// Crash ends the resource manager without warning and starts it again. It returns the adapter
	// to use from then on: the same one, or a new one if the adapter is the resource manager
	// itself.
	Crash func(t *testing.T, r participant.Resource) participant.Resource
	// Foreign, if not nil, prepares a branch under name that the adapter is not allowed to finish,
	// and returns a function that removes it. Nil means that the resource's branches have no
	// owners.
	Foreign func(t *testing.T, name txn.Name) (remove func())
	// Decide makes the client commit a branch with the marker of its transaction, and returns the
	// client's vote: Committed or No.
	Decide func(t *testing.T, w Work, decision []byte) participant.Vote
	// Mark makes the client write the marker, as Decide does, but not commit yet. The returned
	// function commits the branch or rolls it back, and works until the resource crashes.
	Mark   func(t *testing.T, w Work, decision []byte) (end func(commit bool))
	Traits Traits
}
