package kv

import (
	"io/fs"
	"os"
	"syscall"
)

// copyOwner gives the file at path the owner of the file that it replaces. Otherwise a compaction
// run by root would lock the service out.
func copyOwner(path string, old fs.FileInfo) error {
	was, ok := old.Sys().(*syscall.Stat_t)
	if !ok || int(was.Uid) == os.Geteuid() && int(was.Gid) == os.Getegid() {
		return nil
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if err = f.Chown(int(was.Uid), int(was.Gid)); err == nil {
		err = f.Sync()
	}
	if closed := f.Close(); err == nil {
		err = closed
	}
	return err
}
