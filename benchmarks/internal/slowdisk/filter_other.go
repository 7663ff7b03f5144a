//go:build !linux

package slowdisk

import (
	"errors"
	"time"
)

// Start fails, because only Linux has seccomp.
func Start(time.Duration) (*Disk, error) { return nil, errors.New("slowdisk: Linux is required") }
