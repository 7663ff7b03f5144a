//go:build unix

package subprocess

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"
)

// Group puts a program into its own process group, so that a Ctrl-C at the terminal reaches this
// process alone, which then stops its programs in order. Where the system can do it, orphan is the
// signal that the program gets when this process dies.
func Group(orphan syscall.Signal) *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Setpgid: true}
	endWithParent(attr, orphan)
	return attr
}

// signal reaches the process only while it has not been waited for, so that a process id that the
// system has given to another process is never signalled.
func (p *Process) signal(sig os.Signal) {
	if err := p.cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		// The signals used are valid and the process is our child: nothing else can fail.
		panic(fmt.Sprintf("subprocess: signal %v to %d: %v", sig, p.PID(), err))
	}
}

// pollInterval is the time between two looks at killed children.
const pollInterval = 10 * time.Millisecond

// Kill ends the process and its children, and waits until they are gone. The process is stopped
// first: otherwise a PostgreSQL server would see its children die, and start new ones in between.
// Children that outlived it would hold the shared memory and make the next start fail.
func (p *Process) Kill() {
	if p.Ended() {
		return
	}
	p.signal(syscall.SIGSTOP)
	children := childrenOf(p.PID())
	for _, pid := range children {
		// A child that has just ended is a zombie of the stopped process, so its id is not reused.
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
	p.signal(syscall.SIGKILL)
	<-p.done
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for _, pid := range children {
		for alive(pid) {
			<-tick.C
		}
	}
}

// Stop asks for an end by a signal and waits for it. When ctx ends, the process is killed.
func (p *Process) Stop(ctx context.Context, ask syscall.Signal) {
	if !p.Ended() {
		p.signal(ask)
	}
	select {
	case <-p.done:
	case <-ctx.Done():
		p.Kill()
	}
}
