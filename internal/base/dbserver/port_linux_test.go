package dbserver

import (
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"
)

func TestFreePortStaysTakenExceptForAServer(t *testing.T) {
	port, err := FreePort()
	if err != nil {
		t.Fatal(err)
	}
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fd)
	err = syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port})
	if !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("the port is not taken: %v", err)
	}
	l, err := net.Listen("tcp4", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
}
