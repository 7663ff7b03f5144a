package testmain

import (
	"errors"
	"fmt"
	"runtime"
	"syscall"
	"testing"
)

// RefusingAddr returns a loopback address that refuses connections until the test ends. On Linux
// the test holds the port without listening, so no other process can have a server there.
func RefusingAddr(t testing.TB) string {
	t.Helper()
	return fmt.Sprint("127.0.0.1:", holdPortForTest(t, false))
}

// ReservedPort returns a port of 127.0.0.1 for a server that cannot pick its own, or that is
// restarted. Until the test ends, Linux assigns the port to no other socket. The server must set
// SO_REUSEADDR, as those in Go and Java do.
func ReservedPort(t testing.TB) int {
	t.Helper()
	return holdPortForTest(t, true)
}

// ReservedAddr is [ReservedPort] as HOST:PORT.
func ReservedAddr(t testing.TB) string {
	t.Helper()
	return fmt.Sprint("127.0.0.1:", ReservedPort(t))
}

// ReservedPort is the function [ReservedPort] for a server that the tests of a package share.
func (s *Shared) ReservedPort() (int, error) {
	port, release, err := holdPort(true)
	if err == nil {
		s.Cleanup(release)
	}
	return port, err
}

// ReservePort is [ReservedPort] for a caller that releases the port itself.
func ReservePort() (port int, release func() error, err error) { return holdPort(true) }

func holdPortForTest(t testing.TB, isShared bool) int {
	t.Helper()
	port, release, err := holdPort(isShared)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := release(); err != nil {
			t.Error(err)
		}
	})
	return port
}

func holdPort(isShared bool) (port int, release func() error, err error) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return 0, nil, err
	}
	syscall.CloseOnExec(fd)
	release = func() error { return syscall.Close(fd) }
	err = syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}})
	// Set after the bind, the option cannot lead to a port that another socket has.
	if err == nil && isShared {
		err = syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	}
	bound, nameErr := syscall.Getsockname(fd)
	if err != nil || nameErr != nil {
		return 0, nil, errors.Join(err, nameErr, release())
	}
	port = bound.(*syscall.SockaddrInet4).Port
	// Other systems do not let a server bind the address of a socket that is still open.
	if runtime.GOOS != "linux" {
		return port, func() error { return nil }, release()
	}
	return port, release, nil
}
