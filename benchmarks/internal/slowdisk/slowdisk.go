// Package slowdisk makes the local disk as slow as a cloud volume. It delays each fsync and
// fdatasync of this process and of its later children. Concurrent syncs do not wait for each other.
//
// A seccomp filter suspends the calls, so the delay also applies to static programs. It does not
// apply to O_SYNC, msync or asynchronous I/O. Use [Disk.TakeSyncs] to verify that a program's syncs
// are delayed. The package needs Linux 5.19.
package slowdisk

import (
	"sync"
	"time"
)

// Syncs has the number of delayed calls, and the sum of their delays.
type Syncs struct {
	Count int
	Delay time.Duration
}

// Add returns the sum of s and other.
func (s Syncs) Add(other Syncs) Syncs { return Syncs{s.Count + other.Count, s.Delay + other.Delay} }

// Disk counts the delayed calls. It is safe for concurrent use.
type Disk struct {
	mu       sync.Mutex
	byThread map[int]Syncs
}

// TakeSyncs returns the syncs since the last call, by thread id.
func (d *Disk) TakeSyncs() map[int]Syncs {
	d.mu.Lock()
	defer d.mu.Unlock()
	taken := d.byThread
	d.byThread = map[int]Syncs{}
	return taken
}
