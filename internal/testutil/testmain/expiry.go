package testmain

import (
	"testing"
	"time"
)

// StageExpiry is for a time limit that must expire, but only after the test has reached some place.
// stage works under the limit, and reports whether it got there in time. If not, as on a busy
// machine, it is called again with twice the limit. Check the result after StageExpiry has
// returned.
func StageExpiry(t testing.TB, first time.Duration, stage func(limit time.Duration) bool) {
	t.Helper()
	for limit := first; !stage(limit); limit *= 2 {
		if 2*limit > Timeout {
			t.Fatalf("a limit of %v still expires too early", limit)
		}
		t.Logf("a limit of %v has expired too early", limit)
	}
}
