package dbserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

const (
	// lockName is a file in a temporary directory, locked as long as the process lives that made
	// it. The system releases the lock when that process ends, in whatever way.
	lockName = "lock"
	// namedLock is the same in a directory that the caller has named, which sweep must not remove.
	namedLock = "in-use"
	// socketName is short, since the address of a socket is.
	socketName = "s"
	// maxLogTail bounds how much of a server's log goes into an error, in bytes.
	maxLogTail = 2048
)

func (s *Server) makeDir(ctx context.Context) (err error) {
	if s.dir == "" {
		err = s.makeTempDir()
	} else {
		s.dir, err = filepath.Abs(s.dir)
	}
	if err != nil {
		return fmt.Errorf("make a directory: %w", err)
	}
	for _, d := range []string{s.dir, s.SocketDir()} {
		if err := errors.Join(os.MkdirAll(d, 0o700), s.user.give(d)); err != nil {
			return err
		}
	}
	if err := s.user.canEnter(filepath.Dir(s.dir)); err != nil || s.temporary {
		return err
	}
	// Two servers on the same data would end each other. A process that was just killed has the
	// lock until it is gone.
	dying, stop := context.WithTimeout(ctx, killTimeout)
	defer stop()
	for {
		s.lock, err = lockFile(filepath.Join(s.dir, namedLock))
		if !errors.Is(err, ErrInUse) || !Pause(dying) {
			break
		}
	}
	if err != nil {
		return err
	}
	// A server on the same data may have just lost its parent: the lock says that none is left.
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	for serves(filepath.Join(s.dir, s.kind.PIDFile)) && Pause(ctx) {
		continue
	}
	return nil
}

// makeTempDir also takes the occasion to remove what killed processes have left.
func (s *Server) makeTempDir() (err error) {
	parent := shortTempDir()
	Sweep(parent, s.kind)
	if s.dir, err = os.MkdirTemp(parent, s.kind.Prefix); err != nil {
		return err
	}
	s.temporary = true
	if !s.keep {
		s.lock, err = lockFile(filepath.Join(s.dir, lockName))
	}
	return err
}

// shortTempDir avoids temporary directories with names so long that a socket in them could not be
// bound: the address of a Unix socket has room for about a hundred bytes.
func shortTempDir() string {
	if dir, err := filepath.Abs(os.TempDir()); err == nil && len(dir) < 50 {
		return dir
	}
	return "/tmp"
}

// lockFile marks a directory as in use until the file is closed or this process ends.
func lockFile(name string) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := tryLock(f); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", name, err), f.Close())
	}
	return f, nil
}

// Sweep removes the directories of processes that ended without Stop: a demonstration that was
// killed would otherwise leave forty megabytes each time. What it cannot remove stays; that is no
// reason not to start a server. A directory without a lock file is to be kept, and one without a
// place for the socket is just being made: its maker has yet to take the lock.
func Sweep(parent string, kind Kind) {
	dirs, err := filepath.Glob(filepath.Join(parent, kind.Prefix+"*"))
	if err != nil {
		return
	}
	for _, dir := range dirs {
		_, err1 := os.Stat(filepath.Join(dir, lockName))
		_, err2 := os.Stat(filepath.Join(dir, socketName))
		if err1 != nil || err2 != nil {
			continue
		}
		lock, err := lockFile(filepath.Join(dir, lockName))
		if err != nil {
			continue
		}
		if !serves(filepath.Join(dir, kind.PIDFile)) {
			_ = os.RemoveAll(dir)
		}
		lock.Close()
	}
}

// serves reports whether the process runs whose id is in the first line of a file: a server that
// has just lost its parent needs a moment to end. An id that has been given to another process only
// delays the removal.
func serves(pidFile string) bool {
	text, err := os.ReadFile(pidFile)
	if err != nil {
		return false
	}
	first, _, _ := strings.Cut(string(text), "\n")
	pid, err := strconv.Atoi(first)
	return err == nil && isRunning(pid)
}

func tail(text []byte) string {
	text = bytes.TrimSpace(text)
	return string(text[max(0, len(text)-maxLogTail):])
}

func logTail(file string) string {
	text, err := os.ReadFile(file)
	if err != nil {
		return "no log: " + err.Error()
	}
	return tail(text)
}
