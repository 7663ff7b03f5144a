package mutants

import "github.com/gavel-tx/gavel/internal/testutil/overlay"

// Edits put every mutant into the source, where the environment chooses one at run time.
func Edits() []overlay.Edits {
	return []overlay.Edits{protocolEdits(), coordinatorEdits(), participantEdits(), keyEdits(),
		witnessEdits(), postgresLogEdits(), sharedLogEdits(),
		acceptEdits(), setUpEdits(), groupEdits(),
		messageEdits(), readEdits(), snapshotEdits(), lockEdits(), jobEdits(), edgeEdits(),
		credentialEdits(),
		barrierWaitEdits(), barrierEdits(), replicaEdits(), isolationEdits(), managedEdits()}
}
