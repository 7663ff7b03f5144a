package vfs

import (
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Mem is an in-memory file system that tracks which sectors and directory entries are durable. It
// has two layers: the page cache, which programs see, and the disk. [Mem.CrashClone] returns the
// state after a power failure, and [Mem.KillClone] the state after the process is killed. Both
// return copies, so a test can simulate many crashes at every step of one run.
//
// The simulated disk is slightly worse than a real disk: the sectors of one page persist
// independently, renames in one directory persist out of order, and a failed sync permanently drops
// the dirty data.
//
// Opening with Create needs the parent directory, as usual. The root "/" always exists.
type Mem struct {
	mu       sync.Mutex
	root     *node
	nextNode uint64
	// ops are the directory operations that no SyncDir has made durable, oldest first.
	ops   []dirOp
	locks map[string]string
	// capacity limits the total size of all files; 0 means no limit. used is the current total.
	capacity, used int64
}

// node is a file or a directory.
type node struct {
	inode uint64
	birth time.Time
	dir   bool
	// live and durable are a directory's entries in the cache and on disk.
	live, durable map[string]*node
	// data and disk are a file's content in the cache and on disk. They differ in the dirty
	// sectors, which the next sync writes, and in sectors that a failed sync has dropped.
	data, disk []byte
	dirty      map[int64]bool
	// links counts the live directory entries. The space is freed when the last is removed.
	links int
}

// dirOp is a link (from nil), an unlink (to nil) or a rename (neither nil).
type dirOp struct {
	node             *node
	from, to         *node
	fromName, toName string
}

// NewMem returns an empty file system.
func NewMem() *Mem {
	m := &Mem{locks: make(map[string]string)}
	m.root = m.newNode(true)
	return m
}

// SetCapacity limits the total size of all files to n bytes; 0 removes the limit. Existing data is
// kept.
func (m *Mem) SetCapacity(n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.capacity = n
}

// Used returns the total size of all files, in bytes.
func (m *Mem) Used() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.used
}

// newNode derives a unique inode and birth time from a counter, because Mem has no clock.
func (m *Mem) newNode(dir bool) *node {
	m.nextNode++
	birth := time.Unix(1_700_000_000, int64(m.nextNode)).UTC()
	n := &node{inode: m.nextNode, birth: birth, dir: dir}
	if dir {
		n.live, n.durable = make(map[string]*node), make(map[string]*node)
	} else {
		n.dirty = make(map[int64]bool)
	}
	return n
}

// lookupLocked walks a path. The callers hold mu.
func (m *Mem) lookupLocked(op, name string) (*node, error) {
	n := m.root
	for _, part := range splitPath(name) {
		next, ok := n.live[part]
		if !ok {
			return nil, memError(op, name, fs.ErrNotExist)
		}
		n = next
	}
	return n, nil
}

// parentLocked finds the directory of name.
func (m *Mem) parentLocked(op, name string) (*node, string, error) {
	dir, base := path.Split(cleanPath(name))
	p, err := m.lookupLocked(op, dir)
	if err != nil {
		return nil, "", err
	}
	if !p.dir || base == "" {
		return nil, "", memError(op, name, syscall.ENOTDIR)
	}
	return p, base, nil
}

// Open implements [FS].
func (m *Mem) Open(name string, mode Mode) (File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if mode == Create {
		n, err := m.linkLocked("open", name, false)
		if err != nil {
			return nil, err
		}
		return &memFile{fs: m, name: name, node: n, writable: true}, nil
	}
	n, err := m.lookupLocked("open", name)
	if err != nil {
		return nil, err
	}
	if n.dir {
		return nil, memError("open", name, syscall.EISDIR)
	}
	return &memFile{fs: m, name: name, node: n, writable: mode == ReadWrite}, nil
}

func (m *Mem) linkLocked(op, name string, dir bool) (*node, error) {
	p, base, err := m.parentLocked(op, name)
	if err != nil {
		return nil, err
	}
	if p.live[base] != nil {
		return nil, memError(op, name, fs.ErrExist)
	}
	n := m.newNode(dir)
	n.links = 1
	p.live[base] = n
	m.ops = append(m.ops, dirOp{node: n, to: p, toName: base})
	return n, nil
}

// Mkdir implements [FS].
func (m *Mem) Mkdir(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, err := m.linkLocked("mkdir", name, true)
	return err
}

// Rename implements [FS].
func (m *Mem) Rename(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	fp, fb, err := m.parentLocked("rename", from)
	if err != nil {
		return err
	}
	n := fp.live[fb]
	if n == nil {
		return memError("rename", from, fs.ErrNotExist)
	}
	tp, tb, err := m.parentLocked("rename", to)
	if err != nil {
		return err
	}
	if old := tp.live[tb]; old != nil && old != n {
		m.dropLocked(old)
	}
	delete(fp.live, fb)
	tp.live[tb] = n
	m.ops = append(m.ops, dirOp{node: n, from: fp, fromName: fb, to: tp, toName: tb})
	return nil
}

// Remove implements [FS].
func (m *Mem) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	p, base, err := m.parentLocked("remove", name)
	if err != nil {
		return err
	}
	n := p.live[base]
	switch {
	case n == nil:
		return memError("remove", name, fs.ErrNotExist)
	case n.dir && len(n.live) > 0:
		return memError("remove", name, syscall.ENOTEMPTY)
	}
	delete(p.live, base)
	m.dropLocked(n)
	m.ops = append(m.ops, dirOp{node: n, from: p, fromName: base})
	return nil
}

// dropLocked frees the space of an unlinked file.
func (m *Mem) dropLocked(n *node) {
	n.links--
	m.used -= int64(len(n.data))
}

// List implements [FS].
func (m *Mem) List(dir string) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.lookupLocked("list", dir)
	if err != nil {
		return nil, err
	}
	if !n.dir {
		return nil, memError("list", dir, syscall.ENOTDIR)
	}
	return slices.Sorted(maps.Keys(n.live)), nil
}

// Stat implements [FS].
func (m *Mem) Stat(name string) (Info, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.lookupLocked("stat", name)
	if err != nil {
		return Info{}, err
	}
	return n.toInfo(), nil
}

func (n *node) toInfo() Info {
	return Info{Size: int64(len(n.data)), Inode: n.inode, Birth: n.birth, Dir: n.dir}
}

// SyncDir implements [FS]. A rename between two directories is durable once either is synced.
func (m *Mem) SyncDir(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.lookupLocked("syncdir", dir)
	if err != nil {
		return err
	}
	rest := m.ops[:0]
	for _, op := range m.ops {
		if op.from == n || op.to == n {
			op.apply(func(d *node) map[string]*node { return d.durable })
		} else {
			rest = append(rest, op)
		}
	}
	m.ops = rest
	return nil
}

// apply applies op to the directory entries that view returns.
func (op dirOp) apply(view func(*node) map[string]*node) {
	if op.from != nil {
		delete(view(op.from), op.fromName)
	}
	if op.to != nil {
		view(op.to)[op.toName] = op.node
	}
}

// Lock implements [FS]. A clone has no locks: their holders died.
func (m *Mem) Lock(name, owner string) (io.Closer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	name = cleanPath(name)
	if held, ok := m.locks[name]; ok {
		return nil, &HeldError{Name: name, Owner: held}
	}
	if _, err := m.lookupLocked("lock", name); err != nil {
		if _, err := m.linkLocked("lock", name, false); err != nil {
			return nil, err
		}
	}
	m.locks[name] = owner
	return &memLock{fs: m, name: name}, nil
}

type memLock struct {
	fs   *Mem
	name string
}

func (l *memLock) Close() error {
	l.fs.mu.Lock()
	defer l.fs.mu.Unlock()
	if _, ok := l.fs.locks[l.name]; !ok {
		return memError("unlock", l.name, fs.ErrClosed)
	}
	delete(l.fs.locks, l.name)
	return nil
}

// cleanPath returns the absolute form of name, with slashes on every system.
func cleanPath(name string) string { return path.Clean("/" + filepath.ToSlash(name)) }

// splitPath returns the components of a path. The root has none.
func splitPath(name string) []string {
	clean := strings.Trim(cleanPath(name), "/")
	if clean == "" {
		return nil
	}
	return strings.Split(clean, "/")
}

func memError(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: name, Err: fmt.Errorf("vfs memory: %w", err)}
}
