package coordinator

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/participant"
)

// TestALogThatWasSetBackIsNamed: a log that has lost its newest epoch has no other coordinator that
// an operator could find.
func TestALogThatWasSetBackIsNamed(t *testing.T) {
	lost := fmt.Errorf("%w: %w", participant.ErrSetBack, participant.ErrFenced)
	for err, want := range map[error]string{lost: "restored from a backup",
		participant.ErrFenced: "Another coordinator"} {
		if e := exit.Classify(explainFailure("/log", err)); e.Code != exit.Refused ||
			!strings.Contains(e.Do, want) {
			t.Errorf("%v: code %d, %s", err, e.Code, e.Do)
		}
	}
}
