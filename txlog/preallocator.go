package txlog

import (
	"errors"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/txlog/vfs"
)

// spaceRetryInterval is how often the preallocator retries on a full disk.
const spaceRetryInterval = time.Second

// The snapshot reserve is the segment size divided by reserveShare, or reserveScale times the size
// of the last snapshot, whichever is larger.
const (
	reserveShare = 16
	reserveScale = 2
)

// runPreallocator is the background goroutine that keeps a spare segment and the space for one
// snapshot ready. A full disk or too many open files does not fail the log: Room becomes false,
// which rejects new work, and running work uses the preallocated space. Any other error fails the
// log.
func (l *Log) runPreallocator() {
	defer close(l.preallocDone)
	for {
		err := l.preallocateOnce()
		if !l.awaitWork(err != nil) {
			return
		}
	}
}

// preallocateOnce is one iteration of the preallocator. The returned error is already handled.
func (l *Log) preallocateOnce() error {
	err := l.handleNoSpace(l.createMissingFiles())
	switch {
	case err == nil:
		l.restoreRoom()
	case !errors.Is(err, ErrNoSpace) && !errors.Is(err, errStopped):
		l.fail(err)
	}
	return err
}

// handleNoSpace classifies and returns a preallocation error. If the disk is full, it clears room
// and wakes the flusher, which may be waiting for a segment.
func (l *Log) handleNoSpace(err error) error {
	err = wrapFileLimit(err)
	if errors.Is(err, ErrNoSpace) {
		l.room.Store(false)
		trySignal(l.spareReady)
	}
	return err
}

// wrapFileLimit wraps "too many open files" in ErrNoSpace. Both conditions can clear without a
// restart, and neither affects running work. The operation can be retried from the start, because
// files are renamed into place only when complete and may be replaced.
func wrapFileLimit(err error) error {
	if vfs.NoFiles(err) && !errors.Is(err, ErrNoSpace) {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return err
}

// restoreRoom admits new work again, unless the log has failed.
func (l *Log) restoreRoom() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.room.Store(l.mu.failure == nil)
}

// awaitWork waits for a preallocation request or, if retry is set, for at most spaceRetryInterval.
// It returns false if the log is closing.
func (l *Log) awaitWork(retry bool) bool {
	var after <-chan time.Time
	if retry {
		timer := time.NewTimer(spaceRetryInterval)
		defer timer.Stop()
		after = timer.C
	}
	select {
	case <-l.stopPrealloc:
		return false
	case <-l.preallocNeeded:
	case <-after:
	}
	return true
}

// createMissingFiles creates the spare segment first, because the log stalls without it.
func (l *Log) createMissingFiles() error {
	if err := l.retryAfterTrim(l.ensureSpareSegment); err != nil {
		return err
	}
	return l.retryAfterTrim(l.ensureReserve)
}

// retryAfterTrim calls create. If the disk is full, it removes the segments that only [Dump] reads
// and retries once. It removes nothing while a snapshot is being written; Snapshot wakes the
// preallocator when it finishes.
func (l *Log) retryAfterTrim(create func() error) error {
	err := create()
	if !errors.Is(err, ErrNoSpace) || !l.snapshotMu.TryLock() {
		return err
	}
	l.mu.Lock()
	surplus := l.countObsoleteLocked(0)
	l.mu.Unlock()
	if surplus > 0 {
		err = l.removeObsoleteFiles(0)
	}
	l.snapshotMu.Unlock()
	if surplus == 0 || err != nil {
		return err
	}
	return create()
}

// ensureSpareSegment creates the spare segment if it is missing. Its callers are the preallocator,
// Open before the preallocator starts, and the owner of a driven log. They never run concurrently,
// so no segment is added between the check and the creation.
func (l *Log) ensureSpareSegment() error {
	l.mu.Lock()
	last := l.mu.segs[len(l.mu.segs)-1]
	needed := l.mu.spare == nil
	l.mu.Unlock()
	if !needed || l.isStopped() {
		return nil
	}
	seg, err := l.dir.createSegment(nextHeader(last, l.opts.SegmentSize, l.opts.Now()))
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.mu.spare = seg
	l.mu.segs = append(l.mu.segs, seg.segmentHeader)
	l.mu.Unlock()
	trySignal(l.spareReady)
	return nil
}

// ensureReserve creates the snapshot reserve if it is missing. It does nothing while a snapshot is
// being written; Snapshot wakes the preallocator when it finishes.
func (l *Log) ensureReserve() error {
	if !l.snapshotMu.TryLock() {
		return nil
	}
	defer l.snapshotMu.Unlock()
	l.mu.Lock()
	size, needed := l.reserveSizeLocked(), !l.mu.reserved
	l.mu.Unlock()
	if !needed || l.isStopped() {
		return nil
	}
	if err := l.dir.createReserve(size); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.reserved = true
	return nil
}

// reserveSizeLocked returns the minimum size of the snapshot reserve. Open may call it without mu.
func (l *Log) reserveSizeLocked() int64 {
	return max(l.opts.SegmentSize/reserveShare, reserveScale*l.mu.snapSize)
}

// isStopped reports whether the preallocator must stop writing: the log has failed, or it is closed
// and the flusher has exited. Until the flusher exits, it may need another segment.
func (l *Log) isStopped() bool {
	select {
	case <-l.stopPrealloc:
		return true
	default:
		return l.failure() != nil
	}
}
