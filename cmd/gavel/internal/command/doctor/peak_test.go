package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// TestPeak: slots that nearly ran out are a warning, with a fix for the server at hand.
func TestPeak(t *testing.T) {
	for _, c := range []struct {
		kind  string
		peak  int
		level participant.Level
		fix   string
	}{
		{"postgres", 50, participant.LevelOK, ""},
		{"postgres", 51, participant.LevelWarn, "set max_prepared_transactions to 128,"},
		{"grpc", 64, participant.LevelWarn, "at bank_a"},
	} {
		f := checkPeakSlots(txn.ResourceInfo{Name: "bank_a", Kind: c.kind, PreparedPeak: c.peak,
			PreparedLimit: 64, Watched: 3 * time.Hour})
		if f.Level != c.level.String() || !strings.Contains(f.Fix, c.fix) ||
			!strings.Contains(f.What, "of 64 prepared slots") ||
			!strings.Contains(f.What, "3h0m0s") {
			t.Errorf("%+v: %+v", c, f)
		}
	}
}
