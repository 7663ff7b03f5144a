package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/subprocess"
	"github.com/gavel-tx/gavel/txn"
)

// pollInterval is the time between two looks at a process group that is ending.
const pollInterval = 10 * time.Millisecond

var errNotRenewed = errors.New("the lease could not be renewed, and was about to end")

// runUnderLock runs the command until it ends, the lock is lost, or a signal arrives. The command's
// process group has ended when it returns or panics, which is before the lock is released.
func (o *options) runUnderLock(
	ctx context.Context, io ui.IO, lock *client.Lock, command, env []string,
) error {
	signals := []os.Signal{syscall.SIGQUIT}
	if !signal.Ignored(syscall.SIGHUP) { // Under nohup it stays ignored, also by the command.
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(ctx, signals...)
	defer stop()
	p, err := subprocess.Start(newCommand(io, command, env), func() {})
	if err != nil {
		return &exit.Error{Code: exit.Usage, Err: err, What: err.Error(),
			Data: "The command was not run."}
	}
	g := &group{id: p.PID()}
	release, err := g.killOnExit()
	defer release()
	defer g.kill()
	if err != nil {
		fmt.Fprintf(io.Err, "the command may go on if gavel lock is killed: %v\n", err)
	}
	lost := o.awaitStop(ctx, p, g, lock)
	if p.Ended() && g.isRunning() {
		fmt.Fprintln(io.Err, "the command has exited; ending the processes that it has left")
	}
	o.terminateGroup(g, lock)
	<-p.Done()
	if lost != nil {
		return &exit.Error{Code: exit.Refused, Err: client.ErrLockLost,
			What: fmt.Sprintf("the lock was lost: %v", lost),
			Data: "The command was ended before it was done, and another holder may have begun.",
			Do:   "Run it again. If this happens often, raise --ttl."}
	}
	return exit.Silent(exitCodeOf(p.State()))
}

func newCommand(streams ui.IO, command, env []string) *exec.Cmd {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = append(os.Environ(), env...)
	// The output may be binary, so it bypasses the filter of gavel's own texts. A writer that is no
	// file gets a pipe, and the command is done only when all its processes have closed that: so
	// the gzip of `pg_dump > >(gzip >file)` finishes under the lock.
	cmd.Stdin = os.Stdin
	cmd.Stdout = struct{ io.Writer }{ui.RawWriter(streams.Out)}
	cmd.Stderr = struct{ io.Writer }{ui.RawWriter(streams.Err)}
	// This covers the command's first process until its group is tied to this process.
	cmd.SysProcAttr = subprocess.Group(syscall.SIGKILL)
	if in := int(os.Stdin.Fd()); term.IsTerminal(in) {
		// Only the foreground group may read from a terminal. Ctrl-C then reaches the command.
		cmd.SysProcAttr.Foreground, cmd.SysProcAttr.Ctty = true, in
	}
	return cmd
}

// signalMargins returns how long before the end of the lease the group is sent SIGTERM and SIGKILL.
// Until then the time belongs to renewals, which must outlast a failover of the coordinator.
func (o *options) signalMargins() (terminate, kill time.Duration) {
	ttl := cmp.Or(o.ttl, txn.DefaultLockTTL)
	kill = ttl / 20
	return kill + min(o.killAfter, ttl/5-kill), kill
}

// awaitStop returns when the group is to end. The error is why the lock is lost, or soon will be.
func (o *options) awaitStop(
	ctx context.Context, p *subprocess.Process, g *group, lock *client.Lock,
) error {
	margin, _ := o.signalMargins()
	for {
		left := time.Until(lock.LeaseEnd()) - margin
		if left <= 0 {
			return errNotRenewed
		}
		select {
		case <-p.Done():
			return nil
		case <-ctx.Done():
			return nil
		case <-lock.Context().Done():
			return context.Cause(lock.Context())
		case <-time.After(min(left, time.Second)):
			// A process that has left the group can keep the output open after the group is gone.
			g.exists()
		}
	}
}

// terminateGroup gives the group --kill-after to end, but only as long as the lock is held, and
// then kills it.
func (o *options) terminateGroup(g *group, lock *client.Lock) {
	_, margin := o.signalMargins()
	deadline := time.Now().Add(o.killAfter)
	g.signal(syscall.SIGTERM)
	for g.isRunning() && time.Now().Before(deadline) &&
		lock.Context().Err() == nil && time.Until(lock.LeaseEnd()) > margin {
		time.Sleep(pollInterval)
	}
	g.kill()
}

// group is the process group of a command and the processes that it has started.
type group struct {
	id int
	// gone: the group was seen to be empty. From then on its id may be that of another group.
	gone bool
}

// signal reaches the whole group. After an error it is gone, or belongs to another user.
func (g *group) signal(sig syscall.Signal) {
	if g.exists() {
		_ = syscall.Kill(-g.id, sig)
	}
}

// exists reports whether the group has a process, which may be a zombie.
func (g *group) exists() bool {
	g.gone = g.gone || errors.Is(syscall.Kill(-g.id, 0), syscall.ESRCH)
	return !g.gone
}

// kill returns when the group has ended. A process in a slow system call outlives its SIGKILL, and
// one of another user does not get it: the lock is renewed meanwhile.
func (g *group) kill() {
	g.signal(syscall.SIGKILL)
	for wait := pollInterval; g.isRunning(); wait = min(2*wait, time.Second) {
		time.Sleep(wait)
	}
}

// exitCodeOf is the exit code of a command in the manner of shells.
func exitCodeOf(s *os.ProcessState) exit.Code {
	if w, ok := s.Sys().(syscall.WaitStatus); ok && w.Signaled() {
		return exit.Code(128 + int(w.Signal()))
	}
	return exit.Code(s.ExitCode())
}
