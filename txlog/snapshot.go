package txlog

import (
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"slices"

	"github.com/gavel-tx/gavel/txlog/vfs"
)

// Snapshot replaces the log below lsn by these records. When it returns nil, a later Open replays
// them and the records after lsn, and nothing else. Use an lsn that OnPersisted has reported, or
// that LSN returned right after Open. It must not be below the last snapshot. The records must hold
// the whole state below lsn and nothing after it. So take lsn and state from the same report,
// because Log.LSN may already be further ahead.
//
// Snapshot runs in parallel with Append, and waits for any other Snapshot. The newest two snapshots
// are kept: if the newer is damaged, the older snapshot and the log after it hold the same state.
// Segments entirely below the older snapshot are removed, unless Options.Keep retains them.
//
// ErrNoSpace, ErrTooLarge, ErrBadSnapshot and an error while reading the log at lsn change nothing,
// and Snapshot may be retried. After any other disk error the log has failed.
func (l *Log) Snapshot(lsn uint64, records iter.Seq[Record]) error {
	// A snapshot consumes the reserve and may free space. Wake the preallocator after unlocking.
	defer trySignal(l.preallocNeeded)
	l.snapshotMu.Lock()
	defer l.snapshotMu.Unlock()
	if err := l.checkSnapshot(lsn); err != nil {
		return err
	}
	err := l.writeSnapshot(lsn, records)
	if err == nil {
		err = l.removeObsoleteFiles(l.opts.Keep())
	}
	if err = wrapFileLimit(err); err == nil || errors.Is(err, ErrTooLarge) ||
		errors.Is(err, ErrNoSpace) {
		return err
	}
	l.fail(err)
	return l.failure()
}

// checkSnapshot validates lsn, reading the disk if necessary. Otherwise a snapshot at a wrong LSN
// would be detected only by the next Open, when it is too late.
func (l *Log) checkSnapshot(lsn uint64) error {
	l.mu.Lock()
	err, last := l.checkUsableLocked(), l.lastSnapshotLocked()
	i := slices.IndexFunc(l.mu.segs, func(s segmentHeader) bool {
		return s.base <= lsn && lsn < s.endLSN()
	})
	var num uint64
	if i >= 0 {
		num = l.mu.segs[i].num
	}
	l.mu.Unlock()
	durable := l.LSN()
	switch {
	case err != nil:
		return err
	case i < 0 || lsn < last || lsn > durable:
		return fmt.Errorf("%w: LSN must be between %d and %d (got %d)", ErrBadSnapshot, last,
			durable, lsn)
	case lsn == durable:
		return nil
	}
	return l.checkBoundary(num, lsn)
}

// checkBoundary checks that a frame begins at lsn.
func (l *Log) checkBoundary(num, lsn uint64) error {
	seg, err := openSegment(l.opts.FS, l.opts.Dir, num, l.id, vfs.ReadOnly)
	if err != nil {
		return err
	}
	b := make([]byte, sectorSize)
	err = errors.Join(readFull(seg.file, b, int64(lsn-seg.base)), seg.file.Close())
	if err != nil {
		return fmt.Errorf("txlog: read %s: %w", seg.name, err)
	}
	if h, err := parseFrameHeader(b); err != nil || h.lsn != lsn {
		return fmt.Errorf("%w: no frame begins at LSN %d", ErrBadSnapshot, lsn)
	}
	return nil
}

// writeSnapshot overwrites the reserve, then truncates, syncs and renames it.
func (l *Log) writeSnapshot(lsn uint64, records iter.Seq[Record]) error {
	f, err := l.openReserve()
	if err != nil {
		return l.dir.createError(reserveName, err)
	}
	h := snapHeader{id: l.id, lsn: lsn, created: l.opts.Now(), epoch: l.epoch}
	size, err := writeSnapshot(f, h, records, l.failure)
	if err == nil {
		err = f.Truncate(size)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close(), l.failure()); err != nil {
		return l.dir.createError(reserveName, err)
	}
	l.markReserveUsed()
	if err := l.dir.renameDurably(reserveName, snapshotName(lsn)); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.snapSize = size
	if n := len(l.mu.snaps); n == 0 || l.mu.snaps[n-1] != lsn {
		l.mu.snaps = append(l.mu.snaps, lsn)
	}
	return nil
}

// markReserveUsed must run before the rename, because the reserve is gone even if the directory
// sync then fails.
func (l *Log) markReserveUsed() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.reserved = false
}

// openReserve opens the snapshot reserve, or creates an empty file if there is no reserve.
func (l *Log) openReserve() (vfs.File, error) {
	exists, err := l.dir.hasFile(reserveName)
	if err != nil {
		return nil, err
	}
	mode := vfs.Create
	if exists {
		mode = vfs.ReadWrite
	}
	return l.opts.FS.Open(filepath.Join(l.opts.Dir, reserveName), mode)
}

// removeObsoleteFiles removes all but the newest two snapshots, and the obsolete segments. The
// newest snapshot must be durable. The removals are not synced, because files that reappear after a
// crash are ignored. The caller holds snapshotMu.
func (l *Log) removeObsoleteFiles(keep int64) error {
	l.mu.Lock()
	l.mu.segs = l.mu.segs[l.countObsoleteLocked(keep):]
	l.mu.snaps = l.mu.snaps[max(0, len(l.mu.snaps)-2):]
	snaps, first := l.mu.snaps, l.mu.segs[0].num
	l.mu.Unlock()
	names, err := l.opts.FS.List(l.opts.Dir)
	if err != nil {
		return fmt.Errorf("txlog: list %s: %w", l.opts.Dir, err)
	}
	for _, name := range names {
		num, seg := parseSegmentName(name)
		lsn, snap := parseSnapshotName(name)
		if seg && num < first || snap && !slices.Contains(snaps, lsn) {
			if err := l.dir.removeIfExists(name); err != nil {
				return err
			}
		}
	}
	return nil
}

// maxKept limits the segments retained for [Dump], because Open has all segments open at once.
const maxKept = 100

// countObsoleteLocked returns how many of the oldest segments can be removed. They lie entirely
// below the second newest snapshot. The newest such segments are retained, up to keep bytes and
// maxKept files.
func (l *Log) countObsoleteLocked(keep int64) (n int) {
	if len(l.mu.snaps) < 2 {
		return 0
	}
	for l.mu.segs[n].endLSN() <= l.mu.snaps[len(l.mu.snaps)-2] {
		n++
	}
	for least := max(0, n-maxKept); n > least && l.mu.segs[n-1].size <= keep; {
		n--
		keep -= l.mu.segs[n].size
	}
	return n
}
