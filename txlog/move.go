package txlog

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// moveMarker is the content of the file MOVED, which records that the log has moved elsewhere.
type moveMarker struct {
	Log txn.LogID `json:"log"`
	// Name is the sub-directory that holds the old files, and To is the log's new location. Done
	// reports whether the log is known to have arrived there.
	Name string `json:"name"`
	To   string `json:"to"`
	Done bool   `json:"done,omitempty"`
}

// openError returns the error that Open gives for the directory that the log has left.
func (d moveMarker) openError(dir string) error {
	return &AwayError{Dir: dir, To: d.To, Done: d.Done}
}

// MoveAway retires the log in dir, because the log continues at the location to. It moves the files
// to a sub-directory and returns that path. The log can be read there, but not opened. MoveAway
// holds the log's lock while it runs.
//
// If MoveAway is interrupted, call it again. dir holds the log until the meta file is removed. Call
// [MovedAway] once the log exists at the new location. After that, MoveAway returns a valid path
// together with an [*AwayError].
func MoveAway(fsys vfs.FS, dir, to string) (aside string, err error) {
	lock, err := lockDir(fsys, dir)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	ld := logDir{fs: fsys, dir: dir, stop: func() bool { return false }}
	exists, err := ld.hasFile(metaName)
	if err == nil && exists {
		err = ld.retireMeta(to)
	}
	if err != nil {
		return "", err
	}
	d, err := ld.readMoveMarker()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		_, _, err = findMeta(fsys, dir)
		return "", err
	case err != nil:
		return "", err
	case d.To != to:
		return "", d.openError(dir)
	}
	aside = filepath.Join(dir, d.Name)
	if d.Done {
		return aside, d.openError(dir)
	}
	return aside, ld.moveFiles(aside)
}

// readMoveMarker returns an error that wraps fs.ErrNotExist if there is no marker.
func (ld logDir) readMoveMarker() (d moveMarker, err error) {
	f, err := ld.fs.Open(ld.path(movedName), vfs.ReadOnly)
	if err != nil {
		return d, fmt.Errorf("txlog: open %s: %w", movedName, err)
	}
	info, err := f.Stat()
	b := make([]byte, min(info.Size, maxMarkerSize))
	if err == nil {
		err = readFull(f, b, 0)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return d, fmt.Errorf("txlog: read %s: %w", movedName, err)
	}
	if err := json.Unmarshal(b, &d); err != nil {
		return d, &CorruptionError{File: movedName, Err: err}
	}
	return d, nil
}

// maxMarkerSize limits how many bytes of the move marker are read.
const maxMarkerSize = 64 << 10

func (ld logDir) writeMoveMarker(d moveMarker) error {
	b, err := json.Marshal(d)
	if err != nil {
		return fmt.Errorf("txlog: make %s: %w", movedName, err)
	}
	return ld.writeAtomically(movedName, metaTmp, func(vfs.Info) []byte { return b })
}

// retireMeta creates the move marker and the sub-directory, and then removes the meta file. The
// sub-directory gets a copy of the meta file, so Open rejects it as a copy of the log.
func (ld logDir) retireMeta(to string) error {
	old, isCopy, err := readMeta(ld.fs, ld.dir)
	if err == nil && isCopy {
		err = &CopyError{Dir: ld.dir}
	}
	if err != nil {
		return err
	}
	if adopted, err := ld.hasFile(adoptingName); err != nil {
		return err
	} else if adopted {
		if id, err := ld.readAdoptionMarker(); err != nil || id == old.id {
			return errors.Join(err, &AwayError{Dir: ld.dir})
		}
	}
	d := moveMarker{Log: old.id, To: to}
	// An interrupted move may already have created the sub-directory.
	if prev, err := ld.readMoveMarker(); err == nil && prev.Log == old.id && !prev.Done {
		d.Name = prev.Name
	} else if d.Name, err = ld.unusedName(fmt.Sprintf("moved-%015x", uint64(old.id))); err != nil {
		return err
	}
	aside := logDir{fs: ld.fs, dir: ld.path(d.Name), stop: ld.stop}
	if err := errors.Join(ld.removeStaleMarkers(), ld.writeMoveMarker(d)); err != nil {
		return err
	}
	if err := makeDir(ld.fs, aside.dir); err != nil {
		return err
	}
	err = aside.writeAtomically(metaName, metaTmp, func(vfs.Info) []byte { return old.encode() })
	if err != nil {
		return err
	}
	if err := ld.removeIfExists(metaName); err != nil {
		return err
	}
	return ld.syncDir(ld.dir)
}

// unusedName returns name, with a numeric suffix if the directory already contains that name.
func (ld logDir) unusedName(name string) (string, error) {
	for n, try := 2, name; ; n, try = n+1, fmt.Sprintf("%s-%d", name, n) {
		if exists, err := ld.hasFile(try); err != nil || !exists {
			return try, err
		}
	}
}

// moveFiles moves the log's remaining files to the directory aside, durably.
func (ld logDir) moveFiles(aside string) error {
	names, err := ld.fs.List(ld.dir)
	if err != nil {
		return fmt.Errorf("txlog: list %s: %w", ld.dir, err)
	}
	for _, name := range names {
		if isLogFile(name) {
			if err := ld.moveFile(name, aside); err != nil {
				return err
			}
		}
	}
	return errors.Join(ld.syncDir(aside), ld.syncDir(ld.dir))
}

// MovedAway records durably that the log that was in dir has arrived at its new location. From then
// on, the files left in dir are no longer used as the source of a move.
func MovedAway(fsys vfs.FS, dir string) error {
	ld := logDir{fs: fsys, dir: dir, stop: func() bool { return false }}
	d, err := ld.readMoveMarker()
	if err != nil || d.Done {
		return err
	}
	d.Done = true
	return ld.writeMoveMarker(d)
}

// Free checks that [Init] can recreate the log with this id in dir, with files of size bytes. The
// error wraps [ErrExists] if dir is occupied, and [ErrNoSpace] if the disk is full. Free creates
// dir if its parent exists. If the log was moved out of dir earlier, Free calls [MovedAway].
func Free(fsys vfs.FS, dir string, id txn.LogID, size int64) (err error) {
	if err := makeDir(fsys, dir); err != nil {
		return err
	}
	lock, err := lockDir(fsys, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	names, err := fsys.List(dir)
	if err != nil {
		return fmt.Errorf("txlog: list %s: %w", dir, err)
	}
	ld := logDir{fs: fsys, dir: dir, stop: func() bool { return false }}
	if err := ld.checkVacant(names, id); err != nil {
		return err
	}
	if slices.Contains(names, adoptingName) {
		return fmt.Errorf("%w: the adoption of %s was interrupted", ErrExists, dir)
	}
	if err := ld.checkSpace(size); err != nil {
		return err
	}
	if slices.Contains(names, movedName) {
		return MovedAway(fsys, dir)
	}
	return nil
}

// checkSpace returns an error unless size bytes can be allocated on the disk.
func (ld logDir) checkSpace(size int64) error {
	if err := ld.removeIfExists(segmentTmp); err != nil {
		return err
	}
	f, err := ld.fs.Open(ld.path(segmentTmp), vfs.Create)
	if err == nil {
		err = errors.Join(f.Allocate(size), f.Close(), ld.removeIfExists(segmentTmp))
	}
	if err != nil {
		return ld.createError(segmentTmp, err)
	}
	return nil
}
