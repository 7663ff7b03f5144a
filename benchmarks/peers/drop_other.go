//go:build !linux

package main

import (
	"errors"
	"syscall"
)

func dropPackets(syscall.Conn, bool) error { return errors.ErrUnsupported }
