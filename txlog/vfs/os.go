//go:build unix

package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// A log reveals the transactions of an organisation's databases, so only its owner may read it.
const (
	fileMode = 0o600
	dirMode  = 0o700
	maxOwner = 256
)

// OS returns the operating system's file system. New files are readable only by their owner.
func OS() FS { return osFS{} }

type osFS struct{}

type osFile struct{ *os.File }

func (osFS) Open(name string, mode Mode) (File, error) {
	flags := os.O_RDONLY
	switch mode {
	case ReadWrite:
		flags = os.O_RDWR
	case Create:
		flags = os.O_RDWR | os.O_CREATE | os.O_EXCL
	}
	f, err := os.OpenFile(name, flags, fileMode)
	if err != nil {
		return nil, err
	}
	if mode == Create {
		overwriteInPlace(f)
	}
	return osFile{f}, nil
}

func (osFS) Rename(from, to string) error { return os.Rename(from, to) }

func (osFS) Remove(name string) error { return os.Remove(name) }

func (osFS) Mkdir(name string) error { return os.Mkdir(name, dirMode) }

func (osFS) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

func (osFS) Stat(name string) (Info, error) { return statName(name) }

func (osFS) SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Free returns how many bytes an ordinary user may still write to the disk of a directory.
func Free(dir string) (int64, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return 0, fmt.Errorf("free space of %s: %w", dir, err)
	}
	return int64(s.Bavail) * int64(s.Bsize), nil
}

// Lock uses a kernel lock on the file, so the lock is released when its holder dies. The file is
// never removed, because two processes could then lock different files with the same name.
func (osFS) Lock(name, owner string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, fileMode)
	if err != nil {
		return nil, err
	}
	switch err := tryLock(f); {
	case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EACCES):
		return nil, errors.Join(&HeldError{Name: name, Owner: readOwner(f)}, f.Close())
	case err != nil:
		return nil, errors.Join(fmt.Errorf("vfs: lock %s: %w", name, err), f.Close())
	}
	writeOwner(f, owner)
	return lockedFile{f}, nil
}

type lockedFile struct{ *os.File }

// Close unlocks explicitly. A child process has a copy of the descriptor between fork and exec, and
// would keep the lock for that time.
func (f lockedFile) Close() error {
	return errors.Join(os.NewSyscallError("unlock", unlock(f.File)), f.File.Close())
}

// writeOwner records the lock's holder for operators. It ignores errors, because a full disk must
// not prevent the log from opening.
func writeOwner(f *os.File, owner string) {
	if f.Truncate(0) == nil {
		_, _ = f.WriteAt([]byte(owner), 0)
	}
}

func readOwner(f *os.File) string {
	b := make([]byte, maxOwner)
	n, err := f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return ""
	}
	return strings.TrimSpace(string(b[:n]))
}

func (f osFile) Datasync() error { return datasync(f.File) }

func (f osFile) Allocate(size int64) error { return allocate(f.File, size) }

func (f osFile) Stat() (Info, error) { return statFile(f.File) }
