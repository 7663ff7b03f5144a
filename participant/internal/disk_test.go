package internal_test

import (
	"fmt"
	"io/fs"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/base/disk"
)

func TestFull(t *testing.T) {
	write := func(err error) error { return &fs.PathError{Op: "write", Path: "kv.db", Err: err} }
	for _, c := range []struct {
		err  error
		want bool
	}{
		{write(syscall.ENOSPC), true},
		{fmt.Errorf("commit: %w", write(syscall.EDQUOT)), true},
		{write(syscall.EIO), false},
		// As a sync says it.
		{syscall.ENOSPC, false},
		{&fs.PathError{Op: "sync", Path: "kv.db", Err: syscall.ENOSPC}, false},
		{nil, false},
	} {
		if disk.Full(c.err) != c.want {
			t.Errorf("%v: %v", c.err, !c.want)
		}
	}
}
