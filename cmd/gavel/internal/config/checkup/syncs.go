package checkup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/threshold"
)

const (
	// maxSyncs is how many are measured, at most for as long as syncBudget.
	maxSyncs   = 30
	syncBudget = 2 * time.Second
)

// errOtherFileSystem means that nothing can be written on the disk of a log without touching the
// log.
var errOtherFileSystem = errors.New("the parent directory is on another file system")

// CheckSyncTime measures how long the disk of a log takes to sync a small write, in a file next to
// the log.
func CheckSyncTime(io ui.IO, dir string) Finding {
	times, err := measureSyncs(dir, io.Now)
	if err != nil {
		return Skip("log", "", "the time of a sync was not measured: no test file can be written "+
			"next to the log: %v", err)
	}
	return checkSyncs(times)
}

// checkSyncs evaluates the times of at least one sync.
func checkSyncs(times []time.Duration) Finding {
	slices.Sort(times)
	median, slowest := times[len(times)/2], times[len(times)-1]
	return EvaluateSyncTime(median, fmt.Sprintf("the slowest of %d took", len(times)), slowest)
}

// EvaluateSyncTime evaluates the time that half of the syncs take at most. The others are slow
// ones.
func EvaluateSyncTime(median time.Duration, others string, slow time.Duration) Finding {
	what := fmt.Sprintf("a sync of the disk takes %s, and %s %s", roundDuration(median), others,
		roundDuration(slow))
	if median >= threshold.SlowSync {
		return Warn("log", "move the log to a disk with faster syncs, or away from what else "+
			"writes there", "%s: each decision waits for one", what)
	}
	return OK("log", "%s", what)
}

// roundDuration leaves out the digits that say nothing.
func roundDuration(d time.Duration) time.Duration {
	if d < time.Millisecond {
		return d.Round(time.Microsecond)
	}
	return d.Round(time.Millisecond / 10)
}

func measureSyncs(dir string, now func() time.Time) (times []time.Duration, err error) {
	dir, err = filepath.EvalSymlinks(dir)
	if err == nil {
		dir, err = filepath.Abs(dir)
	}
	if err != nil {
		return nil, err
	}
	parent := filepath.Dir(dir)
	var here, there unix.Stat_t
	if err := errors.Join(unix.Stat(dir, &here), unix.Stat(parent, &there)); err != nil {
		return nil, err
	}
	if here.Dev != there.Dev {
		return nil, errOtherFileSystem
	}
	f, err := os.CreateTemp(parent, ".gavel-doctor-*")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	for begun, at := now(), now(); len(times) < maxSyncs && at.Sub(begun) < syncBudget; at = now() {
		if _, err := f.Write(make([]byte, 512)); err != nil {
			return nil, err
		}
		if err := f.Sync(); err != nil {
			return nil, err
		}
		times = append(times, now().Sub(at))
	}
	return times, nil
}
