package txlog

import (
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/txlog/vfs"
)

// TestTooManyFilesDoNotStopTheLog lets the i-th call that needs a new file, and some after it, find
// none, for every i: a process that has too many files open for a while loses no log.
func TestTooManyFilesDoNotStopTheLog(t *testing.T) {
	for _, lasts := range []int{1, 2, 5} {
		done := false
		for i := 0; !done && !t.Failed(); i++ {
			synctest.Test(t, func(t *testing.T) { done = lackFiles(t, i, lasts) })
		}
	}
}

// needFile are the calls for which a process needs one more file.
var needFile = []vfs.Op{vfs.OpOpen, vfs.OpCreate, vfs.OpSyncDir, vfs.OpList}

// lackFiles runs a workload in which these calls find no file. It reports whether the workload came
// to its end before.
func lackFiles(t *testing.T, i, lasts int) (done bool) {
	mem := newFS(t, InitOptions{})
	var mu sync.Mutex
	calls, opened := 0, false
	r := open(t, vfs.Hooked(mem, func(c vfs.Call) error {
		mu.Lock()
		defer mu.Unlock()
		if !opened || !slices.Contains(needFile, c.Op) {
			return nil
		}
		calls++
		if calls > i && calls <= i+lasts {
			return &fs.PathError{Op: "open", Path: c.Name, Err: syscall.EMFILE}
		}
		return nil
	}))
	set := func(to bool) { mu.Lock(); defer mu.Unlock(); opened = to }
	set(true)
	for n := range 12 {
		r.put(2, 9_000)
		if n%4 == 2 {
			_ = r.snapshot() // it may be tried again
		}
	}
	time.Sleep(10 * spaceRetryInterval)
	synctest.Wait()
	set(false)
	if err := r.snapshot(); r.failed != nil || !r.log.Room() || err != nil {
		t.Errorf("call %d found no file: failed %v, room %v, then snapshot %v", i, r.failed,
			r.log.Room(), err)
	}
	r.close()
	acked, appended := r.bounds()
	recovered(t, fmt.Sprintf("call %d, reopened", i), mem.KillClone(), acked, appended)
	return calls < i
}
