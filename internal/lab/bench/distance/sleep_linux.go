package distance

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// lockPreciseThread gives the goroutine a thread whose sleeps end on time: by default the kernel
// may add 50 µs, to wake several threads at once. The thread ends with the goroutine, since it is
// not as Go has made it.
func lockPreciseThread() {
	runtime.LockOSThread()
	// Without it sleeps are only less precise, and that is measured.
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
}

// sleepUntil blocks the thread in the kernel. A signal may end a sleep early.
func sleepUntil(t time.Time) {
	for left := time.Until(t); left > 0; left = time.Until(t) {
		span := unix.NsecToTimespec(int64(left))
		_ = unix.Nanosleep(&span, nil)
	}
}
