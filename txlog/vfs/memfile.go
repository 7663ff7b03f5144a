package vfs

import (
	"fmt"
	"io"
	"io/fs"
	"syscall"
)

// memFile is an open file of a [Mem].
type memFile struct {
	fs       *Mem
	name     string
	node     *node
	writable bool
	closed   bool
}

// beginCall locks the file system for one call on an open file.
func (f *memFile) beginCall(op string, write bool) (unlock func(), err error) {
	f.fs.mu.Lock()
	switch {
	case f.closed:
		err = memError(op, f.name, fs.ErrClosed)
	case write && !f.writable:
		err = memError(op, f.name, syscall.EBADF)
	default:
		return f.fs.mu.Unlock, nil
	}
	f.fs.mu.Unlock()
	return nil, err
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	unlock, err := f.beginCall("read", false)
	if err != nil {
		return 0, err
	}
	defer unlock()
	if off >= int64(len(f.node.data)) {
		return 0, io.EOF
	}
	n := copy(p, f.node.data[off:])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// WriteAt writes as much as fits. A full disk causes a short write, as on a real disk.
func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	unlock, err := f.beginCall("write", true)
	if err != nil {
		return 0, err
	}
	defer unlock()
	full := f.growLocked(off + int64(len(p)))
	room := max(int64(len(f.node.data))-off, 0)
	n := copy(f.node.data[min(off, int64(len(f.node.data))):], p[:min(int64(len(p)), room)])
	f.node.markDirty(off, int64(n))
	if n < len(p) {
		return n, memError("write", f.name, full)
	}
	return n, nil
}

// growLocked grows the file to size. If space runs out, it grows as far as possible and fails.
func (f *memFile) growLocked(size int64) error {
	need := size - int64(len(f.node.data))
	if need <= 0 {
		return nil
	}
	var err error
	if free := f.fs.capacity - f.fs.used; f.fs.capacity > 0 && need > free {
		need, err = max(free, 0), fmt.Errorf("%d of %d bytes used: %w", f.fs.used, f.fs.capacity,
			syscall.ENOSPC)
	}
	f.node.markDirty(int64(len(f.node.data)), need)
	f.node.data = append(f.node.data, make([]byte, need)...)
	if f.node.links > 0 {
		f.fs.used += need
	}
	return err
}

func (n *node) markDirty(off, size int64) {
	if size <= 0 {
		return
	}
	for s := off / SectorSize; s <= (off+size-1)/SectorSize; s++ {
		n.dirty[s] = true
	}
}

func (f *memFile) Sync() error { return f.sync("sync") }

// Datasync is no weaker than Sync here: the size of a file is metadata needed to read its data
// back.
func (f *memFile) Datasync() error { return f.sync("datasync") }

// sync writes only the dirty sectors. A sector that a failed sync dropped stays lost until it is
// written again.
func (f *memFile) sync(op string) error {
	unlock, err := f.beginCall(op, false)
	if err != nil {
		return err
	}
	defer unlock()
	n := f.node
	n.resizeDisk(len(n.data))
	for s := range n.dirty {
		n.writeSector(s)
	}
	clear(n.dirty)
	return nil
}

// DropDirty simulates a failed sync on Linux: the cached pages keep their content, are marked
// clean, and never reach the disk.
func (f *memFile) DropDirty() {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	clear(f.node.dirty)
}

func (n *node) resizeDisk(size int) {
	if size <= len(n.disk) {
		n.disk = n.disk[:size]
		return
	}
	n.disk = append(n.disk, make([]byte, size-len(n.disk))...)
}

// writeSector copies one sector to the disk, limited by the cached size and the size on disk.
func (n *node) writeSector(s int64) {
	from := min(s*SectorSize, int64(len(n.data)), int64(len(n.disk)))
	to := min((s+1)*SectorSize, int64(len(n.data)), int64(len(n.disk)))
	copy(n.disk[from:to], n.data[from:to])
}

func (f *memFile) Truncate(size int64) error {
	unlock, err := f.beginCall("truncate", true)
	if err != nil {
		return err
	}
	defer unlock()
	n := f.node
	if old := int64(len(n.data)); size < old {
		n.data = append([]byte(nil), n.data[:size]...)
		if n.links > 0 {
			f.fs.used -= old - size
		}
		return nil
	}
	return f.allocateLocked("truncate", size)
}

func (f *memFile) Allocate(size int64) error {
	unlock, err := f.beginCall("allocate", true)
	if err != nil {
		return err
	}
	defer unlock()
	return f.allocateLocked("allocate", size)
}

// allocateLocked takes all of the space or none of it.
func (f *memFile) allocateLocked(op string, size int64) error {
	old := int64(len(f.node.data))
	err := f.growLocked(size)
	if err != nil {
		f.fs.used -= int64(len(f.node.data)) - old
		f.node.data = f.node.data[:old]
		return memError(op, f.name, err)
	}
	return nil
}

func (f *memFile) Stat() (Info, error) {
	unlock, err := f.beginCall("stat", false)
	if err != nil {
		return Info{}, err
	}
	defer unlock()
	return f.node.toInfo(), nil
}

func (f *memFile) Close() error {
	unlock, err := f.beginCall("close", false)
	if err != nil {
		return err
	}
	defer unlock()
	f.closed = true
	return nil
}
