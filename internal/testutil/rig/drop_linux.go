package rig

import (
	"errors"
	"math"
	"syscall"

	"golang.org/x/sys/unix"
)

// dropPackets sets whether the kernel discards all packets for a socket. The sender gets neither
// an acknowledgement nor a reset, so it retransmits with the usual backoff.
func dropPackets(socket syscall.Conn, isDropping bool) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	// A filter returns the number of bytes to keep.
	filter := unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: math.MaxUint32}
	if isDropping {
		filter.K = 0
	}
	var attachErr error
	err = raw.Control(func(fd uintptr) {
		attachErr = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER,
			&unix.SockFprog{Len: 1, Filter: &filter})
	})
	return errors.Join(err, attachErr)
}
