package console

import (
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

func TestStateInDoubtIsShownAsRecovering(t *testing.T) {
	t.Parallel()
	if got := formatChip(txn.StateInDoubt); got != "RECOVERING" {
		t.Errorf("the chip is %q", got)
	}
	if got := formatProse("the state is IN_DOUBT"); got != "the state is recovering" {
		t.Errorf("the message is %q", got)
	}
}
