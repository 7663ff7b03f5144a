//go:build !linux

package distance

import "time"

// lockPreciseThread does nothing: timers of Go do not depend on the thread.
func lockPreciseThread() {}

// sleepUntil is good for about a millisecond.
func sleepUntil(t time.Time) { time.Sleep(time.Until(t)) }
