package txlog

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/gavel-tx/gavel/txlog/vfs"
)

// fillChunk is the number of bytes that one write zero-fills.
const fillChunk = 1 << 20

// errStopped aborts the creation of a file. It is never returned to the package's callers.
var errStopped = errors.New("txlog: stopped")

// logDir creates, moves and removes files in a log's directory. stop is polled between writes and
// aborts the operation.
type logDir struct {
	fs   vfs.FS
	dir  string
	stop func() bool
}

func (ld logDir) path(name string) string { return filepath.Join(ld.dir, name) }

// createSegment creates a zero-filled segment. Zeros are needed because the first write to a merely
// allocated block goes through the file system's journal, and because recovery recognizes a torn
// frame by its zero sectors. The content is durable before the rename, and the name on return.
func (ld logDir) createSegment(h segmentHeader) (*segment, error) {
	if err := ld.createZeroFilled(segmentTmp, h.size, h.encode()); err != nil {
		return nil, err
	}
	if ld.stop() {
		return nil, errStopped
	}
	name := segmentName(h.num)
	if err := ld.renameDurably(segmentTmp, name); err != nil {
		return nil, err
	}
	return openSegment(ld.fs, ld.dir, h.num, h.id, vfs.ReadWrite)
}

// createReserve creates the file that the next snapshot overwrites, so that snapshot can succeed on
// a full disk.
func (ld logDir) createReserve(size int64) error {
	if err := ld.createZeroFilled(reserveTmp, size, nil); err != nil {
		return err
	}
	if ld.stop() {
		return errStopped
	}
	return ld.renameDurably(reserveTmp, reserveName)
}

// renameDurably renames a file and syncs the directory. The content must already be synced.
func (ld logDir) renameDurably(tmp, name string) error {
	if err := ld.fs.Rename(ld.path(tmp), ld.path(name)); err != nil {
		return fmt.Errorf("txlog: rename %s: %w", tmp, err)
	}
	return ld.syncDir(ld.dir)
}

// syncDir makes the names in dir durable.
func (ld logDir) syncDir(dir string) error {
	if err := ld.fs.SyncDir(dir); err != nil {
		return fmt.Errorf("txlog: sync %s: %w", dir, err)
	}
	return nil
}

// createZeroFilled creates and syncs a file of size bytes that holds head followed by zeros. It
// does not sync the directory. After an error it removes the partial file to free the space.
func (ld logDir) createZeroFilled(name string, size int64, head []byte) error {
	if err := ld.removeIfExists(name); err != nil {
		return err
	}
	f, err := ld.fs.Open(ld.path(name), vfs.Create)
	if err != nil {
		return ld.createError(name, err)
	}
	err = errors.Join(ld.fillFile(f, size, head), f.Close())
	if err == nil {
		return nil
	}
	return errors.Join(ld.createError(name, err), ld.removeIfExists(name))
}

// fillFile allocates the space first, to detect a full disk early, and then writes the zeros.
func (ld logDir) fillFile(f vfs.File, size int64, head []byte) error {
	if err := f.Allocate(size); err != nil {
		return err
	}
	chunk := make([]byte, min(fillChunk, size))
	copy(chunk, head)
	for off := int64(0); off < size; off += int64(len(chunk)) {
		if ld.stop() {
			return errStopped
		}
		chunk = chunk[:min(int64(len(chunk)), size-off)]
		if err := writeFull(f, chunk, off); err != nil {
			return err
		}
		if off == 0 {
			clear(chunk[:len(head)])
		}
	}
	if ld.stop() {
		return errStopped
	}
	return f.Sync()
}

// createError wraps an error from creating a file, with ErrNoSpace if the disk is full.
func (ld logDir) createError(name string, err error) error {
	if vfs.NoSpace(err) {
		return fmt.Errorf("%w: make %s: %w", ErrNoSpace, name, err)
	}
	return fmt.Errorf("txlog: make %s: %w", name, err)
}

func (ld logDir) removeIfExists(name string) error {
	if err := ld.fs.Remove(ld.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("txlog: remove %s: %w", name, err)
	}
	return nil
}

func (ld logDir) hasFile(name string) (bool, error) {
	_, err := ld.fs.Stat(ld.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("txlog: stat %s: %w", name, err)
	}
	return true, nil
}

// writeAtomically writes a small file under a temporary name and renames it. The file is never
// partly visible, and is durable if the error is nil.
func (ld logDir) writeAtomically(name, tmp string, content func(vfs.Info) []byte) error {
	if err := ld.removeIfExists(tmp); err != nil {
		return err
	}
	f, err := ld.fs.Open(ld.path(tmp), vfs.Create)
	if err != nil {
		return ld.createError(name, err)
	}
	info, err := f.Stat()
	if err == nil {
		err = writeFull(f, content(info), 0)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return ld.createError(name, err)
	}
	return ld.renameDurably(tmp, name)
}

// nextHeader is the header of the segment after s.
func nextHeader(s segmentHeader, size int64, now time.Time) segmentHeader {
	return segmentHeader{id: s.id, num: s.num + 1, base: s.endLSN(), size: size, created: now}
}
