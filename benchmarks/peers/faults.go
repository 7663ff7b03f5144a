package main

import (
	"context"
	"errors"
	"io/fs"
	"syscall"

	"github.com/prometheus/procfs"
)

// fault is what happens to a part. The values appear in the report.
type fault string

const (
	killed fault = "killed"
	// restarted is a kill with an immediate restart.
	restarted fault = "restarted"
	paused    fault = "paused"
	cutOff    fault = "cut-off"
)

// outage is a fault of a part and its links. If only a route fails, part is nil.
type outage struct {
	fault fault
	part  *part
	links []*link
}

func (o outage) begin() error {
	switch o.fault {
	case paused:
		return signalFamily(o.part.pid(), syscall.SIGSTOP)
	case cutOff:
		return o.setCut(true)
	}
	for _, l := range o.links {
		l.refuse()
	}
	// kill suspends the process while it searches for children, which would look like a pause.
	if !o.part.hasChildren {
		if err := signalProcess(o.part.pid(), syscall.SIGKILL); err != nil {
			return err
		}
	}
	o.part.kill()
	for _, l := range o.links {
		l.disconnect()
	}
	return nil
}

func (o outage) end(ctx context.Context) error {
	switch o.fault {
	case paused:
		return signalFamily(o.part.pid(), syscall.SIGCONT)
	case cutOff:
		return o.setCut(false)
	}
	for _, l := range o.links {
		if err := l.listen(); err != nil {
			return err
		}
	}
	return o.part.restart(ctx)
}

func (o outage) setCut(isCut bool) (err error) {
	if len(o.links) == 0 {
		return errors.New("the part has no link to cut")
	}
	for _, l := range o.links {
		err = errors.Join(err, l.setCut(isCut))
	}
	return err
}

func signalProcess(pid int, signal syscall.Signal) error {
	if pid <= 0 {
		return errors.New("the process is not running")
	}
	return syscall.Kill(pid, signal)
}

// signalFamily signals a process, and then its children. A signal to the process group would miss
// the backends of PostgreSQL, which have their own groups.
func signalFamily(pid int, signal syscall.Signal) error {
	if err := signalProcess(pid, signal); err != nil {
		return err
	}
	all, err := procfs.AllProcs()
	for _, p := range all {
		stat, err := p.Stat()
		if err == nil && stat.PPID == pid {
			err = syscall.Kill(p.PID, signal)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ESRCH) {
			return err
		}
	}
	return err
}
