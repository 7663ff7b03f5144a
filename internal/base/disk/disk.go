// Package disk syncs directories and detects a full disk, for file-based stores.
package disk

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// Full reports whether err is a write that failed because the disk is full. bbolt writes its meta
// page last and in place, so the failed commit has no effect and the next commit may succeed. After
// any other error the state of the file is unknown: a failed sync may have lost pages that were
// written earlier.
func Full(err error) bool {
	refused, ok := errors.AsType[*fs.PathError](err)
	return ok && refused.Op == "write" &&
		(errors.Is(refused.Err, syscall.ENOSPC) || errors.Is(refused.Err, syscall.EDQUOT))
}

// SyncDir makes new, renamed and removed files of a directory durable.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
