package vfs

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
)

// Op is a kind of call.
type Op uint8

// The kinds of calls.
const (
	OpOpen Op = iota
	OpCreate
	OpRead
	OpWrite
	OpSync
	OpDatasync
	OpTruncate
	OpAllocate
	OpRename
	OpRemove
	OpMkdir
	OpList
	OpStat
	OpSyncDir
	OpLock
	opEnd
)

// Ops returns all kinds of calls.
func Ops() []Op {
	all := make([]Op, opEnd)
	for i := range all {
		all[i] = Op(i)
	}
	return all
}

// Mutating returns the kinds that can change a file or make a change durable.
func Mutating() []Op {
	return []Op{OpCreate, OpWrite, OpSync, OpDatasync, OpTruncate, OpAllocate, OpRename, OpRemove,
		OpMkdir, OpSyncDir}
}

// String returns the name of the corresponding method.
func (o Op) String() string {
	names := [...]string{"Open", "Create", "ReadAt", "WriteAt", "Sync", "Datasync", "Truncate",
		"Allocate", "Rename", "Remove", "Mkdir", "List", "Stat", "SyncDir", "Lock"}
	if int(o) >= len(names) {
		return fmt.Sprintf("Op(%d)", uint8(o))
	}
	return names[o]
}

// Call is one call that is about to be made.
type Call struct {
	Op   Op
	Name string
	// Offset and Len give the range of ReadAt and WriteAt. Truncate and Allocate set Len only.
	Offset int64
	Len    int64
}

// Hook runs before every call, possibly concurrently. If it returns an error, the call has no
// effect and fails with that error. [*ShortWrite] and [ErrLost] have special meanings.
type Hook func(Call) error

// ErrLost, returned by a hook, makes WriteAt, Sync, Datasync and SyncDir report success and do
// nothing. Such a sync loses the dirty data, as a failed sync does. No log can be durable on such a
// disk, but a log should detect the loss.
var ErrLost = errors.New("vfs: write lost without an error")

// ShortWrite, returned by a hook, makes WriteAt write N bytes and return Err.
type ShortWrite struct {
	N   int
	Err error
}

// Error returns the number of bytes written and the cause.
func (e *ShortWrite) Error() string { return fmt.Sprintf("vfs: short write of %d: %v", e.N, e.Err) }

// Unwrap returns Err.
func (e *ShortWrite) Unwrap() error { return e.Err }

// Hooked wraps base and runs the hooks in order before every call, stopping at the first error. If
// a hook fails a sync and base is a [Mem], the dirty data is lost, as on Linux.
func Hooked(base FS, hooks ...Hook) FS { return &hookedFS{base: base, hooks: hooks} }

type hookedFS struct {
	base  FS
	hooks []Hook
}

func (h *hookedFS) runHooks(op Op, name string, off, size int64) error {
	for _, hook := range h.hooks {
		if err := hook(Call{Op: op, Name: name, Offset: off, Len: size}); err != nil {
			return err
		}
	}
	return nil
}

func (h *hookedFS) Open(name string, mode Mode) (File, error) {
	op := OpOpen
	if mode == Create {
		op = OpCreate
	}
	if err := h.runHooks(op, name, 0, 0); err != nil {
		return nil, err
	}
	f, err := h.base.Open(name, mode)
	if err != nil {
		return nil, err
	}
	return &hookedFile{File: f, fs: h, name: name}, nil
}

func (h *hookedFS) Rename(from, to string) error {
	if err := h.runHooks(OpRename, from, 0, 0); err != nil {
		return err
	}
	return h.base.Rename(from, to)
}

func (h *hookedFS) Remove(name string) error {
	if err := h.runHooks(OpRemove, name, 0, 0); err != nil {
		return err
	}
	return h.base.Remove(name)
}

func (h *hookedFS) Mkdir(name string) error {
	if err := h.runHooks(OpMkdir, name, 0, 0); err != nil {
		return err
	}
	return h.base.Mkdir(name)
}

func (h *hookedFS) List(dir string) ([]string, error) {
	if err := h.runHooks(OpList, dir, 0, 0); err != nil {
		return nil, err
	}
	return h.base.List(dir)
}

func (h *hookedFS) Stat(name string) (Info, error) {
	if err := h.runHooks(OpStat, name, 0, 0); err != nil {
		return Info{}, err
	}
	return h.base.Stat(name)
}

func (h *hookedFS) SyncDir(dir string) error {
	if err := h.runHooks(OpSyncDir, dir, 0, 0); err != nil {
		return ignoreLost(err)
	}
	return h.base.SyncDir(dir)
}

func (h *hookedFS) Lock(name, owner string) (io.Closer, error) {
	if err := h.runHooks(OpLock, name, 0, 0); err != nil {
		return nil, err
	}
	return h.base.Lock(name, owner)
}

type hookedFile struct {
	File
	fs   *hookedFS
	name string
}

func (f *hookedFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.fs.runHooks(OpRead, f.name, off, int64(len(p))); err != nil {
		return 0, err
	}
	return f.File.ReadAt(p, off)
}

func (f *hookedFile) WriteAt(p []byte, off int64) (int, error) {
	err := f.fs.runHooks(OpWrite, f.name, off, int64(len(p)))
	if short, ok := errors.AsType[*ShortWrite](err); ok {
		n, werr := f.File.WriteAt(p[:min(short.N, len(p))], off)
		return n, errors.Join(short, werr)
	}
	if errors.Is(err, ErrLost) {
		return len(p), nil
	}
	if err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, off)
}

func (f *hookedFile) Sync() error { return f.sync(OpSync, f.File.Sync) }

func (f *hookedFile) Datasync() error { return f.sync(OpDatasync, f.File.Datasync) }

func (f *hookedFile) sync(op Op, do func() error) error {
	err := f.fs.runHooks(op, f.name, 0, 0)
	if err == nil {
		return do()
	}
	if d, ok := f.File.(interface{ DropDirty() }); ok {
		d.DropDirty()
	}
	return ignoreLost(err)
}

// ignoreLost returns nil for ErrLost, so the call appears to succeed.
func ignoreLost(err error) error {
	if errors.Is(err, ErrLost) {
		return nil
	}
	return err
}

func (f *hookedFile) Truncate(size int64) error {
	if err := f.fs.runHooks(OpTruncate, f.name, 0, size); err != nil {
		return err
	}
	return f.File.Truncate(size)
}

func (f *hookedFile) Allocate(size int64) error {
	if err := f.fs.runHooks(OpAllocate, f.name, 0, size); err != nil {
		return err
	}
	return f.File.Allocate(size)
}

func (f *hookedFile) Stat() (Info, error) {
	if err := f.fs.runHooks(OpStat, f.name, 0, 0); err != nil {
		return Info{}, err
	}
	return f.File.Stat()
}

// Counter counts calls by kind. The zero Counter is ready.
type Counter struct {
	mu     sync.Mutex
	counts [opEnd]int
}

// Hook counts the call. Pass it to [Hooked].
func (c *Counter) Hook(call Call) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts[call.Op]++
	return nil
}

// Count returns how many calls of these kinds were made since the last Reset.
func (c *Counter) Count(ops ...Op) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	total := 0
	for _, op := range ops {
		total += c.counts[op]
	}
	return total
}

// Reset sets all counts to zero.
func (c *Counter) Reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts = [opEnd]int{}
}

// FailNth returns a hook that fails the n-th call of the given kinds with err, counting from 1. If
// sticky is set, all later calls of these kinds fail too.
func FailNth(n int, sticky bool, err error, ops ...Op) Hook {
	var mu sync.Mutex
	seen := 0
	return func(c Call) error {
		if !slices.Contains(ops, c.Op) {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		seen++
		if seen == n || sticky && seen > n {
			return err
		}
		return nil
	}
}
