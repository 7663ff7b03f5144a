// Package subprocess runs programs that do not outlive this process: servers, and gavel itself
// where a command needs another one.
package subprocess

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
)

// Process is a program that was started. Its methods may be called concurrently.
type Process struct {
	cmd  *exec.Cmd
	done chan struct{}
	err  error
}

// Start starts cmd, which should have the attributes of [Group], and calls release when it has
// ended or could not be started. Then the process is done, also if Start returns an error.
//
// One goroutine starts the program, waits for it, and keeps its thread all that time: the kernel
// counts the death of the starting *thread* as the parent's death, and a thread that Go retires
// would take the program with it.
func Start(cmd *exec.Cmd, release func()) (*Process, error) {
	p := &Process{cmd: cmd, done: make(chan struct{})}
	started := make(chan error)
	go func() {
		defer close(p.done)
		defer release()
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			p.err = cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		<-p.done
		return p, fmt.Errorf("run %s: %w", cmd.Path, err)
	}
	return p, nil
}

// PID is the id of the process, also after its end.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done is closed when the process has ended. It is nil for a nil Process.
func (p *Process) Done() <-chan struct{} {
	if p == nil {
		return nil
	}
	return p.done
}

// Ended reports whether the process has ended.
func (p *Process) Ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// State is how the process ended, once it is done. It is nil for one that was never started.
func (p *Process) State() *os.ProcessState { return p.cmd.ProcessState }

// Err is the error with which the process ended, once it is done.
func (p *Process) Err() error { return p.err }
