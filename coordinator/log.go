package coordinator

import (
	"context"
	"path/filepath"

	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
)

// Log is an open transaction log, such as a [txlog.Log]. Its methods may be called concurrently. It
// may also implement [core.Confirmer]. Package txlog/internal/logtest has the conformance tests.
type Log interface {
	core.Log
	core.SnapshotWriter
	// Disown durably marks the log as outdated, so it cannot be opened again. It is called when
	// another process has seen records that the log lacks. The log stays open.
	Disown() error
	// Close flushes pending records and releases ownership of the log.
	Close() error
}

// Tenure is the ownership of a log that is not open yet.
type Tenure interface {
	// Open replays the log and starts its next epoch. On return, the replayed records and the epoch
	// are durable, and older epochs can no longer append. ctx applies only to the call of Open.
	Open(ctx context.Context, e txlog.Events) (Log, error)
}

// dirTenure is the tenure of a log in files. The lock is taken when the log is opened.
type dirTenure struct {
	fs          vfs.FS
	dir         string
	segmentSize int64
	history     int64
}

// Open implements Tenure.
func (d dirTenure) Open(_ context.Context, e txlog.Events) (_ Log, err error) {
	abs := d
	if abs.dir, err = absolutePath(d.fs, d.dir); err != nil {
		return nil, err
	}
	log, err := txlog.Open(txlog.Options{
		FS: d.fs, Dir: d.dir, SegmentSize: d.segmentSize, MaxPending: maxPendingBytes,
		Replay: e.Replay, Admit: e.Admit,
		OnPersisted: e.Persisted, OnFailed: e.Failed, OnSync: e.Synced, Keep: abs.historyLimit,
	})
	if err != nil {
		return nil, err
	}
	return watchFiles(log), nil
}

// absolutePath resolves a directory of the operating system, as the working directory may change.
func absolutePath(fsys vfs.FS, dir string) (string, error) {
	if fsys != vfs.OS() || dir == "" {
		return dir, nil
	}
	return filepath.Abs(dir)
}

// historyLimit returns how many bytes of old segments to keep. It leaves space for other programs.
func (d dirTenure) historyLimit() int64 {
	if d.fs != vfs.OS() {
		return 0
	}
	free, err := vfs.Free(d.dir)
	if err != nil {
		return 0
	}
	return min(d.history, free/4)
}

// maxPendingBytes bounds the records that wait for the disk.
const maxPendingBytes = 64 << 20
