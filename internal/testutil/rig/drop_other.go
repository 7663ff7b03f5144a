//go:build !linux

package rig

import (
	"errors"
	"syscall"
)

func dropPackets(syscall.Conn, bool) error { return errors.ErrUnsupported }
