package dbserver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/base/subprocess"
)

var (
	// ErrStranger is returned when the server that answers is not the one that was started.
	ErrStranger = errors.New("another database server answers at this address")
	// ErrInUse is returned when another process has started a server in the same directory.
	ErrInUse = errors.New("another process has a server in this directory")
	// ErrStopped is returned by calls on a server that was stopped.
	ErrStopped = errors.New("the server was stopped")
	// ErrEnded is returned when a server ends before it is ready.
	ErrEnded = errors.New("the server ended")
)

const (
	startTimeout = 60 * time.Second
	stopTimeout  = 20 * time.Second
	killTimeout  = 2 * time.Second
	pollInterval = 10 * time.Millisecond
)

// Kind is how the servers of one database are run.
type Kind struct {
	// Prefix starts the names of temporary directories.
	Prefix string
	// Users are the accounts that servers of root can run as. The first that exists is taken.
	Users []string
	// PIDFile is where a running server writes its process id, below its directory.
	PIDFile string
	// Stop asks a server for a quick and clean end, and Orphan ends one that has lost its parent.
	Stop, Orphan syscall.Signal
	// Env is added to the environment of its programs, which have PATH, LC_ALL and TZ alone:
	// other variables are meant for the user's own servers.
	Env []string
}

// Server is a server that this process started. Start, Update, Kill and Stop may be called
// concurrently, and wait for each other.
type Server struct {
	kind Kind
	dir  string
	user owner
	// temporary: Start made the directory, and Stop removes it, unless keep is set.
	temporary, keep bool
	// lock marks the directory as in use; see sweep for what it means at a temporary one.
	lock *os.File

	mu      sync.Mutex
	stopped bool
	proc    *subprocess.Process
}

// Start makes the directory and has open start a server in it. Dir defaults to a private temporary
// directory, which Stop removes unless it is to be kept. A server that does not come up leaves
// nothing behind.
func (s *Server) Start(
	ctx context.Context, kind Kind, dir string, keep bool, open func() error,
) (err error) {
	if err := checkSystem(); err != nil {
		return err
	}
	s.kind, s.dir, s.keep = kind, dir, keep
	if s.user, err = userOf(kind.Users); err != nil {
		return err
	}
	s.mu.Lock()
	if err = s.makeDir(ctx); err == nil {
		err = open()
	}
	s.mu.Unlock()
	if err != nil {
		return errors.Join(err, s.Stop(context.WithoutCancel(ctx)))
	}
	return nil
}

// Update runs f, which may call Launch, unless the server was stopped.
func (s *Server) Update(f func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return ErrStopped
	}
	return f()
}

// Launch runs the server program and returns when ready returns no error. It stops a server that
// runs already. An error ends with the last lines of the log, and wraps ErrEnded if the server has
// ended. Launch is for the functions given to Start and Update.
func (s *Server) Launch(
	ctx context.Context, program string, args []string, ready func(context.Context) error,
) error {
	s.end(ctx)
	log, err := os.OpenFile(s.LogFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	cmd := s.command(exec.Command(program, args...))
	cmd.Stdout, cmd.Stderr = log, log
	proc, err := subprocess.Start(cmd, func() { _ = log.Close() })
	if err != nil {
		return err
	}
	s.proc = proc
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := s.awaitReady(ctx, ready); err != nil {
		s.proc.Kill()
		return fmt.Errorf("%w\n%s", err, logTail(s.LogFile()))
	}
	return nil
}

// end stops the server, if one runs.
func (s *Server) end(ctx context.Context) {
	if s.proc == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	s.proc.Stop(ctx, s.kind.Stop)
}

func (s *Server) awaitReady(ctx context.Context, ready func(context.Context) error) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		err := ready(ctx)
		if err == nil || errors.Is(err, ErrStranger) {
			return err
		}
		select {
		case <-s.proc.Done():
			return fmt.Errorf("%w: %v", ErrEnded, s.proc.Err())
		case <-ctx.Done():
			return fmt.Errorf("not ready: %w; last answer: %w", context.Cause(ctx), err)
		case <-tick.C:
		}
	}
}

// Tool runs a program to its end, as the server's user, and returns its output. Its error has the
// output in its text, or wraps the cause if ctx has ended.
func (s *Server) Tool(ctx context.Context, program string, args ...string) (string, error) {
	out, err := s.command(exec.CommandContext(ctx, program, args...)).CombinedOutput()
	if err != nil && ctx.Err() != nil {
		return "", fmt.Errorf("%s: %w", filepath.Base(program), context.Cause(ctx))
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", filepath.Base(program), err, tail(out))
	}
	return string(out), nil
}

func (s *Server) command(cmd *exec.Cmd) *exec.Cmd {
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C", "TZ=UTC"}, s.kind.Env...)
	cmd.Dir, cmd.SysProcAttr = s.dir, subprocess.Group(s.kind.Orphan)
	s.user.setCredential(cmd.SysProcAttr)
	return cmd
}

// Write writes a file for the server's user alone.
func (s *Server) Write(file string, content []byte) error {
	if err := os.WriteFile(file, content, 0o600); err != nil {
		return err
	}
	return s.user.give(file)
}

// Dir holds everything of the server.
func (s *Server) Dir() string { return s.dir }

// DataDir is for the database's files. The database makes it.
func (s *Server) DataDir() string { return filepath.Join(s.dir, "data") }

// SocketDir is for the server's socket.
func (s *Server) SocketDir() string { return filepath.Join(s.dir, socketName) }

// LogFile is where the server writes its messages.
func (s *Server) LogFile() string { return filepath.Join(s.dir, "server.log") }

// PID is the process id of the server, or 0 when it does not run.
func (s *Server) PID() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.proc == nil || s.proc.Ended() {
		return 0
	}
	return s.proc.PID()
}

// Ended is closed when the server that was launched last has ended.
func (s *Server) Ended() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.proc.Done()
}

// Kill ends the server by SIGKILL, with its children, and returns when they are gone.
func (s *Server) Kill() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.proc != nil {
		s.proc.Kill()
	}
}

// Stop ends the server for good and removes its directory, unless that is to be kept. It waits
// until no process of it is left: twenty seconds or until ctx ends for a clean end, then it kills
// the server. A second Stop does nothing.
func (s *Server) Stop(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return nil
	}
	s.stopped = true
	s.end(ctx)
	if s.lock != nil {
		defer s.lock.Close()
	}
	if !s.temporary || s.keep {
		return nil
	}
	if err := os.RemoveAll(s.dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the server's directory: %w", err)
	}
	return nil
}

// Pause waits a moment, and reports whether ctx goes on.
func Pause(ctx context.Context) bool { return pause.For(ctx, pollInterval) }
