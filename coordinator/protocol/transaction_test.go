package protocol

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

func TestTruncateReasonKeepsWholeCharacters(t *testing.T) {
	want := strings.Repeat("a", txn.MaxReasonLen-1)
	if got := truncateReason(want + "é"); got != want {
		t.Errorf("got %q", got)
	}
}
