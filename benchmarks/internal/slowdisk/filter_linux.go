package slowdisk

import (
	"fmt"
	"log"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// notification is struct seccomp_notif of seccomp_unotify(2).
type notification struct {
	id     uint64
	thread uint32
	_      [68]byte
}

// response is struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     [12]byte
	flags uint32
}

type suspendedCall struct {
	notification
	since time.Time
}

// maxSuspended limits the calls whose delay is running. Further calls wait in the kernel.
const maxSuspended = 4096

// Start delays all later syncs. A process can call it once. A filter cannot be removed, so the two
// goroutines that serve it run until the process exits.
func Start(delay time.Duration) (*Disk, error) {
	listener, err := installFilter()
	if err != nil {
		return nil, fmt.Errorf("slowdisk: install the seccomp filter: %w", err)
	}
	d, calls := &Disk{byThread: map[int]Syncs{}}, make(chan suspendedCall, maxSuspended)
	go receiveCalls(listener, calls)
	go d.resumeCalls(listener, calls, delay)
	return d, nil
}

func installFilter() (listener uintptr, err error) {
	const jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	steps := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // Offset 0 has the number of the call.
		{Code: jumpIfEqual, K: unix.SYS_FSYNC, Jt: 2},
		{Code: jumpIfEqual, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := unix.SockFprog{Len: uint16(len(steps)), Filter: &steps[0]}
	// Without root, the thread that installs a filter needs this attribute.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	// TSYNC covers all threads. WAIT_KILLABLE_RECV keeps signals from interrupting a delay.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_TSYNC |
		unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags,
		uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	return listener, nil
}

func receiveCalls(listener uintptr, calls chan<- suspendedCall) {
	for {
		var n notification
		if callListener(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n)) {
			calls <- suspendedCall{n, time.Now()}
		}
	}
}

func (d *Disk) resumeCalls(listener uintptr, calls <-chan suspendedCall, delay time.Duration) {
	for call := range calls {
		// Go's timers can be a millisecond late. A sleep that a signal interrupts is repeated.
		due := call.since.Add(delay)
		for left := time.Until(due); left > 0; left = time.Until(due) {
			span := unix.NsecToTimespec(int64(left))
			_ = unix.Nanosleep(&span, nil)
		}
		d.recordSync(int(call.thread), time.Since(call.since))
		r := response{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
		callListener(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&r))
	}
}

func (d *Disk) recordSync(thread int, delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.byThread[thread] = d.byThread[thread].Add(Syncs{1, delay})
}

// callListener runs an ioctl, and reports whether the suspended call still existed. Any other
// failure terminates the process, because all syncs would hang.
func callListener(listener, request uintptr, argument unsafe.Pointer) bool {
	errno := unix.EINTR
	for errno == unix.EINTR {
		_, _, errno = unix.Syscall(unix.SYS_IOCTL, listener, request, uintptr(argument))
	}
	if errno != 0 && errno != unix.ENOENT {
		log.Fatalf("slowdisk: serve the seccomp filter: %v", errno)
	}
	return errno == 0
}
