package core

import (
	"testing"

	"github.com/gavel-tx/gavel/coordinator/protocol"
)

func TestOnlyCongestionBatchesCommits(t *testing.T) {
	for name, c := range map[string]struct {
		fast, usual     protocol.Instant
		fastCalls, want int
	}{"slow disk": {5e6, 30e6, 50, 8}, "lucky calls": {4e5, 6e6, 3, 8}, "idle": {4e5, 8e5, 50, 8},
		"saturated": {4e5, 5e6, 50, congestedCalls}} {
		d := newDriver(t, 1)
		d.core.cfg.Workers = 16
		var running []*Call
		d.late = func(call *Call) bool {
			isLate := call.Resource == "b" && call.What == Commit
			if isLate {
				running = append(running, call)
			}
			return isLate
		}
		startCommit := func() { d.commit(d.begin("a", "b")); d.run() }
		duration := c.fast
		for i := range len(congestion{}.durations) {
			if i == c.fastCalls {
				duration = c.usual
			}
			startCommit()
			d.tick(duration)
			d.core.Answered(running[0], d.answer(running[0]))
			running = nil
		}
		for range 8 {
			startCommit()
		}
		if len(running) != c.want {
			t.Errorf("%s: %d calls run, want %d", name, len(running), c.want)
		}
		if d.tick(maxBatchDelay); len(running) != 8 {
			t.Errorf("%s: hanging calls hold back %d commits", name, 8-len(running))
		}
	}
}
