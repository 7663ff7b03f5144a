package rig

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// Now reads the kernel's monotonic clock, which orders the events of all processes on a machine.
func Now() time.Duration {
	var at unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &at); err != nil {
		panic(fmt.Sprintf("rig: read the monotonic clock: %v", err))
	}
	return time.Duration(at.Nano())
}
