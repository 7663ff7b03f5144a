package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
)

// Crash safety requires syncing directories, and renaming and removing open files.
var errWindows = fmt.Errorf("%w: a log in files cannot be made durable on Windows; keep the log "+
	"in PostgreSQL or etcd", errors.ErrUnsupported)

// OS returns the operating system's file system. On Windows, each of its methods returns an error
// that wraps [errors.ErrUnsupported].
func OS() FS { return osFS{} }

type osFS struct{}

func (osFS) Open(name string, _ Mode) (File, error) { return nil, unsupported("open", name) }
func (osFS) Rename(from, _ string) error            { return unsupported("rename", from) }
func (osFS) Remove(name string) error               { return unsupported("remove", name) }
func (osFS) Mkdir(name string) error                { return unsupported("mkdir", name) }
func (osFS) List(dir string) ([]string, error)      { return nil, unsupported("list", dir) }
func (osFS) Stat(name string) (Info, error)         { return Info{}, unsupported("stat", name) }
func (osFS) SyncDir(dir string) error               { return unsupported("sync", dir) }
func (osFS) Lock(name, _ string) (io.Closer, error) { return nil, unsupported("lock", name) }

// Free returns an error that wraps [errors.ErrUnsupported] on Windows.
func Free(dir string) (int64, error) { return 0, unsupported("free space of", dir) }

// CopiesOnWrite returns "", because detection is implemented only for Linux.
func CopiesOnWrite(string) (string, error) { return "", nil }

func unsupported(op, name string) error {
	return &fs.PathError{Op: op, Path: name, Err: errWindows}
}
