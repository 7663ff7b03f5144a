package serve

import (
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// memoryReleaser gives memory back that the process no longer needs. After a burst of work Go keeps
// it for minutes: an idle process collects its garbage every two minutes, and returns what is free
// little by little. A machine that databases share has a better use for it.
type memoryReleaser struct {
	// allocated is what the process had allocated in all at the last check.
	allocated uint64
}

const (
	// releaseInterval is the time between two checks.
	releaseInterval = 2 * time.Second
	// minReleaseBytes is how much is worth a collection, in bytes.
	minReleaseBytes = 64 << 20
	// busyDivisor is the part of the spare memory that a busy process uses again between two
	// checks.
	busyDivisor = 8
)

// run checks until stop is closed.
func (m *memoryReleaser) run(stop <-chan struct{}) {
	tick := time.NewTicker(releaseInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			m.releaseIfIdle()
		case <-stop:
			return
		}
	}
}

// releaseIfIdle gives back what is spare if it is much, and if the process is not about to use it
// again. It reports whether it did.
func (m *memoryReleaser) releaseIfIdle() bool {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"}}
	metrics.Read(sample)
	value := func(i int) uint64 { return sample[i].Value.Uint64() }
	used := value(0) - m.allocated
	m.allocated = value(0)
	// Garbage, and what is free and not returned. Objects may be fewer than the last collection
	// found alive.
	unused := value(2) + value(3) - min(value(1), value(2))
	if unused < minReleaseBytes || used > unused/busyDivisor {
		return false
	}
	debug.FreeOSMemory()
	return true
}
