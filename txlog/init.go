package txlog

import (
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path/filepath"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// InitOptions configure a new log.
type InitOptions struct {
	// SegmentSize is the size of the first segments in bytes. Defaults to DefaultSegmentSize.
	SegmentSize int64
	// Snapshot, if not nil, yields the initial records of the log, which are stored as a snapshot.
	Snapshot iter.Seq[Record]
	// LSN and Epoch are the position that a moved log had reached at its old location. The log
	// continues from a higher LSN, and the first Open starts the next epoch. Both require Snapshot.
	// They default to zero, for a new log.
	LSN   uint64
	Epoch txn.Epoch
	// WriteKeys, if not nil, writes the idempotency key tables that Snapshot refers to. It is
	// called once the location is reserved and has no tables. If it fails, no log is created.
	WriteKeys func(keytable.Store) error
	// Now is the wall clock. Defaults to time.Now.
	Now func() time.Time
}

// applyDefaults fills in the defaults and validates the options.
func (o *InitOptions) applyDefaults() error {
	if o.SegmentSize == 0 {
		o.SegmentSize = DefaultSegmentSize
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Snapshot == nil && (o.LSN != 0 || o.Epoch != 0) {
		return errors.New("txlog: InitOptions.Snapshot must be set if LSN or Epoch is")
	}
	return checkSegmentSize(o.SegmentSize)
}

// Init creates a new log with this id in dir. It creates dir too, if its parent exists. A directory
// that holds a log, or files of one, is refused with an error that wraps ErrExists. The log is
// durable when Init returns.
//
// A crash leaves either a complete log or no log, because the meta file is written last. If Init
// was interrupted before that, call it again and it starts over.
func Init(fsys vfs.FS, dir string, id txn.LogID, opts InitOptions) (err error) {
	if err := opts.applyDefaults(); err != nil {
		return err
	}
	if id == 0 || id > txn.MaxLogID {
		return fmt.Errorf("txlog: log id %#x is out of range", uint64(id))
	}
	if err := makeDir(fsys, dir); err != nil {
		return err
	}
	lock, err := lockDir(fsys, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	ld := logDir{fs: fsys, dir: dir, stop: func() bool { return false }}
	if err := ld.beginInit(id); err != nil {
		return err
	}
	if opts.WriteKeys != nil {
		if err := opts.WriteKeys(keytable.Dir{FS: fsys, Path: dir}); err != nil {
			return err
		}
	}
	return ld.createLog(id, opts)
}

// makeDir creates dir, unless it exists, and syncs the parent directory.
func makeDir(fsys vfs.FS, dir string) error {
	err := fsys.Mkdir(dir)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("txlog: make %s: %w", dir, err)
	}
	return logDir{fs: fsys}.syncDir(filepath.Dir(dir))
}

// beginInit writes the INIT marker and removes the files of an interrupted Init. Log files found
// without the marker belong to a real log and are never removed.
func (ld logDir) beginInit(id txn.LogID) error {
	names, err := ld.fs.List(ld.dir)
	if err != nil {
		return fmt.Errorf("txlog: list %s: %w", ld.dir, err)
	}
	if err := ld.checkVacant(names, id); err != nil {
		return err
	}
	if !slices.Contains(names, initMarkerName) {
		if err := ld.writeAtomically(initMarkerName, metaTmp, func(vfs.Info) []byte {
			return nil
		}); err != nil {
			return err
		}
	}
	// From here on the marker is durable, and every crash leaves either it or the meta file.
	for _, name := range names {
		if isLogFile(name) || isScratch(name) {
			if err := ld.removeIfExists(name); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkVacant returns an error unless a log with this id can be created in a directory that
// contains these names. A log that was moved away may return.
func (ld logDir) checkVacant(names []string, id txn.LogID) error {
	marked := slices.Contains(names, initMarkerName)
	if slices.Contains(names, metaName) || !marked && slices.ContainsFunc(names, isLogFile) {
		return fmt.Errorf("%w: %s", ErrExists, ld.dir)
	}
	if !slices.Contains(names, movedName) {
		return nil
	}
	d, err := ld.readMoveMarker()
	if err == nil && d.Log != id {
		err = fmt.Errorf("%w: %s has the files of log %s, which was moved to %s", ErrExists, ld.dir,
			d.Log, d.To)
	}
	return err
}

// createLog writes all files of a new log, the meta file last, and removes the markers.
func (ld logDir) createLog(id txn.LogID, opts InitOptions) error {
	// The second segment is the spare, which Room assumes to exist after Open.
	h := segmentHeader{id: id, base: (opts.LSN + headerSize - 1) / headerSize * headerSize,
		size: opts.SegmentSize, created: opts.Now()}
	first := h.base + headerSize
	for n := range 2 {
		s, err := ld.createSegment(h)
		if err != nil {
			return err
		}
		if n == 0 {
			err = writeInheritedEpoch(s, opts)
		}
		if err = errors.Join(err, s.file.Close()); err != nil {
			return ld.createError(s.name, err)
		}
		h = nextHeader(h, opts.SegmentSize, opts.Now())
	}
	if err := ld.writeInitialSnapshot(id, first, opts); err != nil {
		return err
	}
	err := ld.writeAtomically(metaName, metaTmp, func(own vfs.Info) []byte {
		return meta{id: id, created: opts.Now(), inode: own.Inode, birth: own.Birth,
			fromSnapshot: opts.Snapshot != nil}.encode()
	})
	if err != nil {
		return err
	}
	return errors.Join(ld.removeIfExists(initMarkerName), ld.removeIfExists(adoptingName),
		ld.removeIfExists(movedName))
}

// writeInheritedEpoch writes a close frame with the last epoch of a moved log, because Open reads
// the epoch from the frames.
func writeInheritedEpoch(s *segment, opts InitOptions) error {
	if opts.Epoch == 0 {
		return nil
	}
	w := writer{id: s.id, epoch: opts.Epoch, now: opts.Now, empty: newBatch(sectorSize)}
	w.enterSegment(s)
	if err := w.writeEmpty(KindClose); err != nil {
		return err
	}
	return w.sync()
}

// writeInitialSnapshot stores opts.Snapshot as a snapshot at the LSN of the first frame. Its epoch
// is 0 if the log was never opened.
func (ld logDir) writeInitialSnapshot(id txn.LogID, lsn uint64, opts InitOptions) error {
	if opts.Snapshot == nil {
		return nil
	}
	f, err := ld.fs.Open(ld.path(reserveTmp), vfs.Create)
	if err != nil {
		return ld.createError(reserveTmp, err)
	}
	h := snapHeader{id: id, lsn: lsn, created: opts.Now(), epoch: opts.Epoch}
	_, err = writeSnapshot(f, h, opts.Snapshot, func() error { return nil })
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return ld.createError(reserveTmp, err)
	}
	return ld.renameDurably(reserveTmp, snapshotName(h.lsn))
}

// MoveAside makes room in dir for a new log: it moves all files of the old log to the sub-directory
// adopted-<log id>, and returns its path. The records can be read there, and Init can be called for
// dir. MoveAside takes the log's lock while it runs.
//
// If MoveAside is interrupted, call it again, until Init for dir has succeeded. A marker, durable
// before the first file moves, records which log is being adopted. Until Init succeeds, dir does
// not open as a log.
func MoveAside(fsys vfs.FS, dir string) (aside string, err error) {
	lock, err := lockDir(fsys, dir)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	ld := logDir{fs: fsys, dir: dir, stop: func() bool { return false }}
	id, err := ld.beginAdoption()
	if err != nil {
		return "", err
	}
	aside = filepath.Join(dir, fmt.Sprintf("adopted-%015x", uint64(id)))
	if err := makeDir(fsys, aside); err != nil {
		return "", err
	}
	return aside, ld.moveAll(id, aside)
}

// beginAdoption writes the ADOPTING marker, unless it exists, and returns the id of the log that is
// being moved aside. The marker is a copy of the meta file.
func (ld logDir) beginAdoption() (txn.LogID, error) {
	marked, err := ld.hasFile(adoptingName)
	if err != nil {
		return 0, err
	}
	if marked {
		return ld.readAdoptionMarker()
	}
	old, _, err := findMeta(ld.fs, ld.dir)
	if err != nil {
		return 0, err
	}
	if err := ld.removeStaleMarkers(); err != nil {
		return 0, err
	}
	err = ld.writeAtomically(adoptingName, metaTmp, func(vfs.Info) []byte { return old.encode() })
	return old.id, err
}

// readAdoptionMarker returns the log id in the marker. The marker was created by rename, so it is
// complete or absent. An invalid marker is corruption and stops the move.
func (ld logDir) readAdoptionMarker() (txn.LogID, error) {
	f, err := ld.fs.Open(ld.path(adoptingName), vfs.ReadOnly)
	if err != nil {
		return 0, fmt.Errorf("txlog: open %s: %w", adoptingName, err)
	}
	b := make([]byte, metaSize)
	if err := errors.Join(readFull(f, b, 0), f.Close()); err != nil {
		return 0, fmt.Errorf("txlog: read %s: %w", adoptingName, err)
	}
	old, err := decodeMeta(b)
	if err != nil {
		return 0, &CorruptionError{File: adoptingName, Err: err}
	}
	return old.id, nil
}

// removeStaleMarkers durably removes markers that the meta file has made obsolete. It must run
// before a new marker is written, because INIT together with ADOPTING means that all files have
// been moved.
func (ld logDir) removeStaleMarkers() error {
	dropped := false
	for _, name := range []string{initMarkerName, adoptingName, movedName} {
		exists, err := ld.hasFile(name)
		if err != nil {
			return err
		}
		if !exists {
			continue
		}
		if err := ld.removeIfExists(name); err != nil {
			return err
		}
		dropped = true
	}
	if !dropped {
		return nil
	}
	return ld.syncDir(ld.dir)
}

// moveAll moves the files of log id to aside. A meta file with another id means that Init has
// already succeeded and the ADOPTING marker is stale. The INIT marker means that all old files have
// been moved, and the files present belong to an unfinished new log.
func (ld logDir) moveAll(id txn.LogID, aside string) error {
	names, err := ld.fs.List(ld.dir)
	if err != nil {
		return fmt.Errorf("txlog: list %s: %w", ld.dir, err)
	}
	if slices.Contains(names, metaName) {
		current, _, err := readMeta(ld.fs, ld.dir)
		if err != nil {
			return err
		}
		if current.id != id {
			return fmt.Errorf("%w: %s, which is already adopted", ErrExists, ld.dir)
		}
	}
	if slices.Contains(names, initMarkerName) {
		return nil
	}
	for _, name := range names {
		if !isLogFile(name) {
			continue
		}
		if err := ld.moveFile(name, aside); err != nil {
			return err
		}
	}
	return errors.Join(ld.syncDir(aside), ld.syncDir(ld.dir))
}

// moveFile never overwrites a file, so an adoption destroys no data.
func (ld logDir) moveFile(name, aside string) error {
	exists, err := logDir{fs: ld.fs, dir: aside}.hasFile(name)
	if err != nil {
		return err
	}
	if exists {
		return fmt.Errorf("%w: %s", ErrExists, filepath.Join(aside, name))
	}
	if err := ld.fs.Rename(ld.path(name), filepath.Join(aside, name)); err != nil {
		return fmt.Errorf("txlog: move %s: %w", name, err)
	}
	return nil
}
