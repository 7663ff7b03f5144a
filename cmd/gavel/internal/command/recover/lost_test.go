package recover

import (
	"testing"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/participant"
)

// A proof alone does not tell why nothing is proposed.
func TestUnknownNamesTheBranchThatIsMissing(t *testing.T) {
	l := coordinator.Lost{Proofs: []coordinator.LostProof{
		{Resource: "kv", Proof: participant.Proof{Branch: 2}}}}
	want := "branch 2 at kv was rolled back, nothing is known of branch 1"
	if got := explainProposal(l); got != want {
		t.Errorf("the reason is %q, want %q", got, want)
	}
}
