package dbserver

import (
	"errors"
	"fmt"
	"net"
)

// FreePort returns a port of 127.0.0.1 for a server that cannot choose its own.
//
// A port that is merely closed can be given to another process before the server has started. So
// FreePort leaves a connection to it in the state TIME_WAIT: for about a minute the kernel gives
// the port to no other socket, and a server with SO_REUSEADDR can still listen there.
func FreePort() (int, error) {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err == nil {
		err = errors.Join(leaveTimeWait(l), l.Close())
	}
	if err != nil {
		return 0, fmt.Errorf("find a free port: %w", err)
	}
	return l.Addr().(*net.TCPAddr).Port, nil
}

func leaveTimeWait(l net.Listener) error {
	client, err := net.Dial("tcp4", l.Addr().String())
	if err != nil {
		return err
	}
	defer client.Close()
	accepted, err := l.Accept()
	if err != nil {
		return err
	}
	// The side that closes first enters TIME_WAIT.
	return accepted.Close()
}
