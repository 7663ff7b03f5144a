//go:build soak

package clients

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/releases"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

func TestHelpers(t *testing.T) {
	t.Parallel()
	testHelpers(t, 2, 1)
}

// TestHelpersFindKnownFaults shows that the generated programs can fail. The clients of 0.8.0 give
// wrong results for each topic.
func TestHelpersFindKnownFaults(t *testing.T) {
	t.Parallel()
	drivers := &helperDrivers{t: t, tree: releases.Find(t, "0.8.0").Extract(t),
		running: map[string]*testproc.Process{}}
	wrongResults := map[topic]int{concurrency: 0, lifetime: 0, events: 0}
	newHelperWorld(t, "postgres").forEachLibrary(t, drivers, func(t *testing.T, r *helperRunner) {
		for topic := range wrongResults {
			programs, wrong := r.newGenerator(topic).generateRound(), 0
			for _, p := range programs {
				if isRefused, fault := r.check(t, p); !isRefused && fault != "" {
					wrong++
				}
			}
			t.Logf("%s: %d of %d programs gave a wrong result", topic, wrong, len(programs))
			wrongResults[topic] += wrong
		}
	})
	for topic, count := range wrongResults {
		if count == 0 {
			t.Errorf("no program of the topic %s gave a wrong result", topic)
		}
	}
}
