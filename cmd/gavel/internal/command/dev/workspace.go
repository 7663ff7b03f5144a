package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/gavel-tx/gavel/internal/base/dbserver"
)

// workspace is the directory of the embedded stores and their log. The directory is locked while
// this process lives: a second gavel dev is refused, and a later one can remove a temporary
// directory that a kill has left.
type workspace struct {
	dir       string
	temporary bool
	lock      *os.File
}

const (
	workspacePrefix = "gavel-dev-"
	// sweepMark is the file that lets a later run remove the directory. It is written after the
	// lock is taken, so a directory that is just being made is left alone.
	sweepMark = "temporary"
	// lockWait is how long a process that was just killed may still hold its lock.
	lockWait = time.Second
)

// openWorkspace locks dir, or a new temporary directory if dir is empty. The error wraps
// dbserver.ErrInUse if another process holds the lock.
func openWorkspace(ctx context.Context, dir string) (_ *workspace, err error) {
	w := &workspace{dir: dir, temporary: dir == ""}
	if w.temporary {
		sweepWorkspaces()
		if w.dir, err = os.MkdirTemp("", workspacePrefix); err != nil {
			return nil, fmt.Errorf("dev: make a directory: %w", err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, lockWait)
	defer cancel()
	w.lock, err = awaitLock(ctx, w.dir)
	if err == nil && w.temporary {
		err = os.WriteFile(filepath.Join(w.dir, sweepMark), nil, 0o600)
	}
	if err != nil {
		return nil, errors.Join(err, w.close())
	}
	return w, nil
}

// close removes a temporary directory, and releases the lock.
func (w *workspace) close() (err error) {
	if w.temporary {
		err = os.RemoveAll(w.dir)
	}
	if w.lock != nil {
		err = errors.Join(err, w.lock.Close())
	}
	return err
}

// awaitLock is [lockDir], and retries until ctx ends.
func awaitLock(ctx context.Context, dir string) (*os.File, error) {
	lock, err := lockDir(dir)
	for errors.Is(err, dbserver.ErrInUse) && dbserver.Pause(ctx) {
		lock, err = lockDir(dir)
	}
	return lock, err
}

// lockDir locks a directory until the file is closed or this process ends.
func lockDir(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		err = dbserver.ErrInUse
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("dev: lock %s: %w", dir, err), f.Close())
	}
	return f, nil
}

// sweepWorkspaces removes the temporary directories of killed runs. A directory that cannot be
// removed is no reason not to start.
func sweepWorkspaces() {
	marks, _ := filepath.Glob(filepath.Join(os.TempDir(), workspacePrefix+"*", sweepMark))
	for _, mark := range marks {
		w := workspace{dir: filepath.Dir(mark), temporary: true}
		var err error
		if w.lock, err = lockDir(w.dir); err == nil {
			_ = w.close()
		}
	}
}
