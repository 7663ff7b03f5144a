package txlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// Recovery is what [Open] found.
type Recovery struct {
	// Snapshot is the LSN of the snapshot that was replayed, 0 if there is none.
	Snapshot uint64
	// Damaged has the errors of newer snapshots that could not be read. The next Snapshot removes
	// them.
	Damaged []error
	// Frames and Records count what was read, starting at the segment with the snapshot's LSN.
	Frames, Records uint64
	// Torn reports whether a crash cut off the last write, and TornBytes how many bytes of it were
	// removed.
	Torn      bool
	TornBytes int64
	// Clean reports whether the log was closed cleanly.
	Clean bool
}

// Open opens the log in opts.Dir, replays it, and starts a new epoch. The replayed records and the
// new epoch are durable when Open returns. It returns
//
//   - an error that wraps ErrNotALog if there is no log; Open never creates one,
//   - a *LockedError while another process has it open,
//   - a *CopyError if the directory is a copy,
//   - a *VersionError, which matches ErrVersion, if a newer program wrote it,
//   - a *CorruptionError if there is damage that no crash explains; nothing was changed then,
//   - an error that wraps ErrNoSpace if the disk is full and something must be written: nothing is
//     lost, and Open succeeds once there is room,
//
// and otherwise an error of the disk, of Replay or of Admit.
func Open(opts Options) (*Log, error) {
	if err := opts.applyDefaults(); err != nil {
		return nil, err
	}
	if _, _, err := findMeta(opts.FS, opts.Dir); err != nil {
		return nil, err
	}
	// The working directory may change later. The errors of Open name the directory as given.
	absDir, err := absolutePath(opts.FS, opts.Dir)
	if err != nil {
		return nil, fmt.Errorf("txlog: resolve %s: %w", opts.Dir, err)
	}
	lock, err := lockDir(opts.FS, opts.Dir)
	if err != nil {
		return nil, err
	}
	l := newLog(opts, lock)
	info, err := opts.FS.Stat(l.dir.path(lockName))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("txlog: stat %s: %w", lockName, err), lock.Close())
	}
	l.lockInode = info.Inode
	if err := l.runRecovery(); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	l.opts.Dir, l.dir.dir = absDir, absDir
	if !opts.Driven {
		go l.runFlusher()
		go l.runPreallocator()
	}
	return l, nil
}

// absolutePath resolves dir if fsys is the operating system's file system.
func absolutePath(fsys vfs.FS, dir string) (string, error) {
	if fsys != vfs.OS() {
		return dir, nil
	}
	return filepath.Abs(dir)
}

// newLog returns a log that has not been recovered yet. Room is true until the preallocator, which
// checks as soon as it starts, finds the disk full.
func newLog(opts Options, lock io.Closer) *Log {
	l := &Log{
		opts: opts, lock: lock,
		flushNeeded: make(chan struct{}, 1), preallocNeeded: make(chan struct{}, 1),
		spareReady: make(chan struct{}, 1),
		closing:    make(chan struct{}), stopPrealloc: make(chan struct{}),
		flusherDone: make(chan struct{}), preallocDone: make(chan struct{}),
		frameSize: maxFrame(opts.SegmentSize),
	}
	l.dir = logDir{fs: opts.FS, dir: opts.Dir, stop: l.isStopped}
	l.room.Store(true)
	return l
}

// lockDir takes the log's file lock and records this process as the holder.
func lockDir(fsys vfs.FS, dir string) (io.Closer, error) {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	lock, err := fsys.Lock(filepath.Join(dir, lockName), fmt.Sprintf("%d %s", os.Getpid(), host))
	if err == nil {
		return lock, nil
	}
	if held, ok := errors.AsType[*vfs.HeldError](err); ok {
		return nil, newLockedError(dir, held.Owner)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, noLogError(dir, "does not exist")
	}
	return nil, fmt.Errorf("txlog: lock %s: %w", dir, err)
}

// newLockedError parses the owner string that the holder wrote in lockDir.
func newLockedError(dir, owner string) error {
	pid, host, _ := strings.Cut(owner, " ")
	n, err := strconv.Atoi(pid)
	if err != nil {
		return &LockedError{Dir: dir}
	}
	return &LockedError{Dir: dir, Host: host, PID: n}
}

// runRecovery replays and repairs the log, and starts a new epoch.
func (l *Log) runRecovery() (err error) {
	files, err := openFileSet(l.opts.FS, l.opts.Dir, vfs.ReadWrite)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, files.close()) }()
	if files.isCopy {
		return &CopyError{Dir: l.opts.Dir}
	}
	// The writes of a killed process may exist only in the page cache. They must be durable before
	// the caller finishes any branch because of them.
	if err := l.syncAll(files); err != nil {
		return err
	}
	r := &replayer{files: files, onEntry: l.opts.Replay}
	if err := r.run(); err != nil {
		return err
	}
	if l.opts.Admit != nil {
		end := txn.Fence{Log: files.meta.id, Epoch: r.scan.epoch, LSN: r.tail.lsn()}
		if err := l.opts.Admit(end); err != nil {
			return err
		}
	}
	if err := errors.Join(l.dir.removeStaleMarkers(), l.repairTail(r)); err != nil {
		return wrapNoSpace(err)
	}
	return wrapNoSpace(l.startEpoch(files, r))
}

// wrapNoSpace wraps the error of a full disk in [ErrNoSpace]. Space is preallocated, but a
// copy-on-write file system such as ZFS needs new space for every write.
func wrapNoSpace(err error) error {
	if vfs.NoSpace(err) && !errors.Is(err, ErrNoSpace) {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return err
}

// syncAll syncs all segments and the directory. A segment is lost if its directory entry is lost.
func (l *Log) syncAll(files *fileSet) error {
	for _, s := range files.segs {
		if err := s.file.Datasync(); err != nil {
			return fmt.Errorf("txlog: sync %s: %w", s.name, err)
		}
	}
	return l.dir.syncDir(l.opts.Dir)
}

// repairTail makes the disk match what recovery has read. After a failed sync, the page cache may
// hold frames as clean pages that the disk lacks and that no sync will write. So repairTail
// rewrites everything that the last frame does not confirm as durable. It then zeroes the remains
// of a torn write, which must not appear after a new frame. It zeroes the whole range that a torn
// write can reach, because the zeros of an earlier repair may also exist only in the page cache.
func (l *Log) repairTail(r *replayer) error {
	last := r.scan.last
	if last.seg != nil {
		from := int64(max(last.synced, last.seg.firstLSN()) - last.seg.base)
		if err := rewriteRange(last.seg, from, last.off+int64(last.frameSize())); err != nil {
			return err
		}
	}
	t := r.tail
	if err := rewriteRange(t.seg, 0, headerSize); err != nil {
		return err
	}
	// A torn write never reaches the next segment, which is written only after the seal is durable.
	reach := min(maxTornBytes, t.seg.size-t.off)
	if err := writeFull(t.seg.file, make([]byte, reach), t.off); err != nil {
		return fmt.Errorf("txlog: zero the tail of %s: %w", t.seg.name, err)
	}
	for _, seg := range []*segment{last.seg, t.seg} {
		if seg == nil {
			continue
		}
		if err := seg.file.Datasync(); err != nil {
			return fmt.Errorf("txlog: sync %s: %w", seg.name, err)
		}
	}
	return nil
}

// rewriteRange reads a range of a segment and writes the same bytes back.
func rewriteRange(seg *segment, from, to int64) error {
	b := make([]byte, to-from)
	err := readFull(seg.file, b, from)
	if err == nil {
		err = writeFull(seg.file, b, from)
	}
	if err != nil {
		return fmt.Errorf("txlog: rewrite %s: %w", seg.name, err)
	}
	return nil
}

// startEpoch takes the segments over from the file set and makes the open frame durable.
func (l *Log) startEpoch(files *fileSet, r *replayer) error {
	if r.scan.epoch == math.MaxUint32 {
		return errors.New("txlog: the log has no epochs left; it was opened too often")
	}
	l.id, l.epoch = files.meta.id, r.scan.epoch+1
	l.w = writer{
		id: l.id, epoch: r.scan.epoch, now: l.opts.Now, empty: newBatch(sectorSize),
		seg: r.tail.seg, off: r.tail.off, prevSum: r.scan.prevSum, prevLen: r.scan.prevLen,
		synced: r.tail.lsn(), clock: r.scan.last.clock,
	}
	l.takeOverSegments(files, r)
	if err := errors.Join(l.findReserve(), l.writeOpen()); err != nil {
		return errors.Join(err, l.closeSegments())
	}
	l.recovery = Recovery{
		Snapshot: r.snap.lsn, Damaged: r.damaged, Frames: r.scan.frames, Records: r.scan.records,
		Torn: r.tail.isTorn(), TornBytes: r.tail.dirtyEnd - r.tail.off,
		Clean: r.scan.last.seg != nil && r.scan.last.kind == KindClose,
	}
	return nil
}

// takeOverSegments keeps the tail's segment and the next segment open, and leaves the others for
// the file set to close. Older segments stay in mu.segs until they are removed. Any later segment
// was never used, and is eventually replaced by a new file of the same name.
func (l *Log) takeOverSegments(files *fileSet, r *replayer) {
	tail, rest := r.tail.seg.num, files.segs[:0]
	for _, s := range files.segs {
		if s.num == tail+1 {
			l.mu.spare = s
		} else if s.num != tail {
			rest = append(rest, s)
		}
		if s.num <= tail+1 {
			l.mu.segs = append(l.mu.segs, s.segmentHeader)
		}
	}
	files.segs = rest
	for _, s := range files.snaps {
		if s.lsn <= r.snap.lsn {
			l.mu.snaps = append(l.mu.snaps, s.lsn)
		}
	}
	l.mu.snapSize = r.snapSize
}

// findReserve sets mu.reserved if the snapshot reserve exists at its full size. A crash may have
// left the reserve truncated to the size of a snapshot.
func (l *Log) findReserve() error {
	info, err := l.opts.FS.Stat(l.dir.path(reserveName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("txlog: stat %s: %w", reserveName, err)
	}
	l.mu.reserved = err == nil && info.Size >= l.reserveSizeLocked()
	return nil
}

// writeOpen makes the first frame of the new epoch durable, in the next segment if this one is
// full.
func (l *Log) writeOpen() error {
	if !l.w.hasRoom(sectorSize, sectorSize) {
		if err := l.retryAfterTrim(l.ensureSpareSegment); err != nil {
			return err
		}
		next, err := l.takeSpareSegment()
		if err != nil {
			return err
		}
		if err := l.rotateSegment(next); err != nil {
			return errors.Join(err, next.file.Close())
		}
	}
	// A seal written above belongs to the old epoch. Only the open frame starts the new epoch.
	l.w.epoch = l.epoch
	if err := l.w.writeEmpty(KindOpen); err != nil {
		return err
	}
	if err := l.w.sync(); err != nil {
		return err
	}
	l.durable.Store(l.w.lsn())
	l.mu.tail = l.w.lsn()
	return nil
}
