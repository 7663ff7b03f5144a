package dbserver

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// checkSystem refuses to start a server, because servers are controlled by signals.
func checkSystem() error {
	return fmt.Errorf("%w: gavel cannot start a database server on Windows; connect to a "+
		"running server", errors.ErrUnsupported)
}

func tryLock(*os.File) error { return checkSystem() }

func isRunning(int) bool { return false }

func (owner) mayPass(os.FileInfo) bool { return true }

func (owner) setCredential(*syscall.SysProcAttr) {}
