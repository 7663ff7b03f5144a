//go:build soak

package console

import (
	"slices"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/browser"
	"github.com/gavel-tx/gavel/txn"
)

// TestChartsAndFailedStepsFitAPhone shows the browser what a new coordinator lacks: half an hour of
// history with a gap, and a transaction with a step that fails.
func TestChartsAndFailedStepsFitAPhone(t *testing.T) {
	r := newRecorder()
	r.now = time.Now().Add(-maxSamples * sampleInterval)
	r.resources[1] = coordinator.ResourceStatus{Name: "bank_b", Up: true, Limit: 20}
	for i := range maxSamples - 12 {
		elapsed, causes := sampleInterval, slices.Repeat([]txn.Cause{txn.CauseClient}, i%3)
		if i == 60 {
			elapsed = 13 * sampleInterval
		}
		r.resources[1].Used = min(20, i/7)
		causes = append(causes, slices.Repeat([]txn.Cause{txn.CauseNoSlot}, max(0, i-140))...)
		r.run(elapsed, 120+i%7*4-3*max(0, i-140), causes...)
	}
	s := newSite(t, &fake{})
	s.console.rates.mu.Lock()
	s.console.rates.samples = r.history.samples[1:]
	s.console.rates.mu.Unlock()
	browser.Install(t).Look(t, "pages", s.URL, Path, "/console/transactions/"+id(1).String(),
		"/console/find?q=-8000-")
}
