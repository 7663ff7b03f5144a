//go:build unix

package dbserver

import (
	"errors"
	"os"
	"syscall"
)

func checkSystem() error { return nil }

// tryLock returns ErrInUse if another process has locked the file.
func tryLock(f *os.File) error {
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return ErrInUse
	}
	return err
}

func isRunning(pid int) bool { return syscall.Kill(pid, 0) == nil }

func (o owner) mayPass(info os.FileInfo) bool {
	sys, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return true
	}
	switch {
	case sys.Uid == o.uid:
		return info.Mode()&0o100 != 0
	case sys.Gid == o.gid:
		return info.Mode()&0o010 != 0
	default:
		return info.Mode()&0o001 != 0
	}
}

// setCredential makes a program run as the owner.
func (o owner) setCredential(attr *syscall.SysProcAttr) {
	if o.drop {
		attr.Credential = &syscall.Credential{Uid: o.uid, Gid: o.gid}
	}
}
