package subprocess

import (
	"context"
	"syscall"
)

// Group puts a program into its own process group, which a Ctrl-C at the console does not reach.
// Windows sends the program no signal when this process dies.
func Group(syscall.Signal) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}

// Kill terminates the process, but not its children, and waits until it is gone.
func (p *Process) Kill() {
	if !p.Ended() {
		// This fails only if the process has exited meanwhile.
		_ = p.cmd.Process.Kill()
	}
	<-p.done
}

// Stop kills the process, because Windows cannot send it a signal.
func (p *Process) Stop(context.Context, syscall.Signal) { p.Kill() }
