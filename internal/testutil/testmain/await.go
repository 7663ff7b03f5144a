package testmain

import (
	"testing"
	"time"
)

// Timeout is the value of every time limit that must not expire during a test.
const Timeout = time.Minute

// The interval of polls grows, so a long wait takes little CPU time from what it waits for.
const firstInterval, lastInterval = 2 * time.Millisecond, 50 * time.Millisecond

// Poll calls isDone until it reports true, and reports whether that happened within the limit.
func Poll(limit time.Duration, isDone func() bool) bool {
	expired := time.After(limit)
	for interval := firstInterval; !isDone(); interval = min(interval*5/4, lastInterval) {
		select {
		case <-time.After(interval):
		case <-expired:
			return false
		}
	}
	return true
}

// Await calls isDone until it reports true, and ends the test if that takes [Timeout].
func Await(t testing.TB, what string, isDone func() bool) {
	t.Helper()
	if !Poll(Timeout, isDone) {
		t.Fatalf("still waiting for: %s", what)
	}
}
