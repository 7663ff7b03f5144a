package rig

import (
	"context"
	"errors"
	"io/fs"
	"syscall"

	"github.com/prometheus/procfs"

	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// Part is a process that can fail: a [*Process], a [*pghost.Server] or an [EtcdMember].
type Part interface {
	PID() int
	// Kill returns when the process and its children have ended.
	Kill()
	// Restart returns when the process listens again at the same addresses.
	Restart(context.Context) error
}

// EtcdMember is a member of etcd as a [Part].
type EtcdMember struct{ *etcdhost.Member }

// Restart starts a killed member.
func (m EtcdMember) Restart(ctx context.Context) error { return m.Launch(ctx) }

func (r *Rig) addPart(p Part, addrs ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, addr := range addrs {
		r.parts[addr] = p
	}
}

// PartAt returns the part that listens at a HOST:PORT, or nil.
func (r *Rig) PartAt(addr string) Part {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.parts[addr]
}

// Fault is what happens to a part.
type Fault string

// The faults of an [Outage].
const (
	Killed Fault = "killed"
	// Restarted is a kill with an immediate restart.
	Restarted Fault = "restarted"
	Paused    Fault = "paused"
	CutOff    Fault = "cut-off"
)

// Outage is a fault of a part and its links. If only a route fails, Part is nil.
type Outage struct {
	Fault Fault
	Part  Part
	Links []*Link
}

// Begin causes the fault.
func (o Outage) Begin() error {
	switch o.Fault {
	case Paused:
		return SignalFamily(o.Part.PID(), syscall.SIGSTOP)
	case CutOff:
		return o.setCut(true)
	}
	for _, l := range o.Links {
		l.Refuse()
	}
	// Kill suspends the process while it searches for children, which would look like a pause.
	if _, hasChildren := o.Part.(*pghost.Server); !hasChildren {
		if err := signalProcess(o.Part.PID(), syscall.SIGKILL); err != nil {
			return err
		}
	}
	o.Part.Kill()
	for _, l := range o.Links {
		l.Disconnect()
	}
	return nil
}

// End resumes, reconnects or restarts the part.
func (o Outage) End(ctx context.Context) error {
	switch o.Fault {
	case Paused:
		return SignalFamily(o.Part.PID(), syscall.SIGCONT)
	case CutOff:
		return o.setCut(false)
	}
	for _, l := range o.Links {
		if err := l.Listen(); err != nil {
			return err
		}
	}
	return o.Part.Restart(ctx)
}

func (o Outage) setCut(isCut bool) (err error) {
	if len(o.Links) == 0 {
		return errors.New("the part has no link to cut")
	}
	for _, l := range o.Links {
		err = errors.Join(err, l.SetCut(isCut))
	}
	return err
}

func signalProcess(pid int, signal syscall.Signal) error {
	if pid <= 0 {
		return errors.New("the process is not running")
	}
	return syscall.Kill(pid, signal)
}

// SignalFamily signals a process, and then its children. A signal to the process group would miss
// the backends of PostgreSQL, which have their own groups.
func SignalFamily(pid int, signal syscall.Signal) error {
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
