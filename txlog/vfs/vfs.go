// Package vfs is the file system interface of the transaction log. Applications need only [OS], the
// operating system's files. For crash tests, [Mem] is an in-memory file system that simulates
// crashes, and [Hooked] counts, observes or fails calls.
//
// # What is durable when
//
//	WriteAt, Truncate, Allocate    nothing, until Sync or Datasync of that file returns nil
//	Open with Create, Rename,
//	Remove, Mkdir                  nothing, until SyncDir of every directory concerned returns nil
//	Sync, Datasync                 everything written to the file before the call
//
// Between two syncs a crash keeps or drops every 512-byte sector and every directory operation
// independently. After a failed Sync it is unknown what reached the disk, and a second Sync that
// succeeds proves nothing: Linux marks the pages clean and forgets them (Rebello et al., "Can
// Applications Recover from fsync Failures?", USENIX ATC 2020). [Mem] behaves the same.
//
// # Errors
//
// Errors match [io/fs.ErrNotExist] for a missing file and [io/fs.ErrExist] for a file that already
// exists. A held lock gives a [*HeldError]. [NoSpace] recognises a full disk or quota. Use
// errors.Is and errors.AsType, never the error text.
package vfs

import (
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"
)

// SectorSize is the unit, in bytes, that a crash keeps or drops as a whole.
const SectorSize = 512

// Mode says how Open opens a file.
type Mode uint8

const (
	// ReadOnly opens an existing file for reading.
	ReadOnly Mode = iota
	// ReadWrite opens an existing file for reading and writing.
	ReadWrite
	// Create creates a file for reading and writing, and fails if the file exists.
	Create
)

// FS is a file system. Names are paths in the form of path/filepath. All methods may be called
// concurrently.
type FS interface {
	// Open opens a file. With Create the new name is durable only after SyncDir of its directory.
	Open(name string, mode Mode) (File, error)
	// Rename atomically renames a file, replacing any existing target. It keeps the inode and the
	// birth time.
	Rename(from, to string) error
	// Remove deletes a file or an empty directory. Open files stay readable.
	Remove(name string) error
	// Mkdir creates one directory.
	Mkdir(name string) error
	// List returns the names in a directory, sorted.
	List(dir string) ([]string, error)
	// Stat describes a file or directory.
	Stat(name string) (Info, error)
	// SyncDir makes the names in a directory durable.
	SyncDir(dir string) error
	// Lock takes an exclusive lock without waiting, and holds it until the result is closed or the
	// process exits. It creates the file if needed and stores owner in it, for [HeldError].
	Lock(name, owner string) (io.Closer, error)
}

// File is an open file. Its methods may be called concurrently.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Sync makes data and all metadata of the file durable.
	Sync() error
	// Datasync makes the data durable, along with the metadata needed to read it back.
	Datasync() error
	// Truncate sets the size. Added bytes are zero.
	Truncate(size int64) error
	// Allocate extends the file with zeros to at least size bytes and reserves the disk space. It
	// does nothing if the file system cannot reserve space.
	Allocate(size int64) error
	// Stat describes the file.
	Stat() (Info, error)
}

// Info describes a file.
type Info struct {
	// Size in bytes.
	Size int64
	// Inode and Birth distinguish this file from a copy of it. Birth is zero where the file system
	// has none.
	Inode uint64
	Birth time.Time
	// Dir is set for a directory.
	Dir bool
}

// HeldError reports that a lock is already held.
type HeldError struct {
	Name string
	// Owner is the description that the holder stored, or empty if that write failed.
	Owner string
}

// Error names the lock and its holder.
func (e *HeldError) Error() string {
	return fmt.Sprintf("vfs: %s is locked by %q", e.Name, e.Owner)
}

// NoSpace reports whether err means that the disk or the quota is full. Nothing is broken then: the
// same call may succeed later.
func NoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// NoFiles reports whether err means that the process, or the machine, has reached its limit of open
// files. Nothing is broken then: the same call may succeed later.
func NoFiles(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}
