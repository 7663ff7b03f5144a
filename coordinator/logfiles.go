package coordinator

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/txlog"
)

// fileCheckInterval is the time between two checks that the log's files are in their directory.
const fileCheckInterval = 250 * time.Millisecond

// watchedLog is a log in a directory whose files are checked in the background, because the loop
// must not wait for the disk.
type watchedLog struct {
	*txlog.Log
	stop    context.CancelFunc
	watcher sync.WaitGroup
	result  atomic.Pointer[error]
}

func watchFiles(log *txlog.Log) *watchedLog {
	ctx, stop := context.WithCancel(context.Background())
	l := &watchedLog{Log: log, stop: stop}
	l.result.Store(new(error))
	l.watcher.Go(func() {
		tick := time.Tick(fileCheckInterval)
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick:
				err := log.CheckFiles()
				l.result.Store(&err)
			}
		}
	})
	return l
}

// Missing returns the result of the last check, for core.RefuseIfMissing.
func (l *watchedLog) Missing() error { return *l.result.Load() }

// Close implements Log.
func (l *watchedLog) Close() error {
	l.stop()
	l.watcher.Wait()
	return l.Log.Close()
}

// LogMissing returns an error while files of a log in a directory are deleted, moved or replaced.
// New transactions and locks are refused until the files are back. LogMissing does not wait for the
// disk, so its result can be a quarter of a second old.
func (c *Coordinator) LogMissing() error {
	if l, ok := c.log.(*watchedLog); ok {
		return l.Missing()
	}
	return nil
}
