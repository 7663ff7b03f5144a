package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// datasync retries only after EINTR, which means that the wait was interrupted and does not consume
// a pending write error. Every other error is final.
func datasync(f *os.File) error {
	for {
		err := unix.Fdatasync(int(f.Fd()))
		if !errors.Is(err, unix.EINTR) {
			return pathError("fdatasync", f.Name(), err)
		}
	}
}

// allocate does nothing if the file system lacks fallocate. Callers zero-fill the space anyway.
func allocate(f *os.File, size int64) error {
	for {
		err := unix.Fallocate(int(f.Fd()), 0, 0, size)
		switch {
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.ENOSYS):
			return nil
		default:
			return pathError("fallocate", f.Name(), err)
		}
	}
}

// noCopyOnWrite is FS_NOCOW_FL of linux/fs.h.
const noCopyOnWrite = 0x0080_0000

// overwriteInPlace disables copy-on-write for a new, empty file on btrfs. Otherwise a full disk
// could fail writes to preallocated space. If btrfs refuses, [CopiesOnWrite] reports it.
func overwriteInPlace(f *os.File) {
	var s unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &s); err != nil || int64(s.Type) != unix.BTRFS_SUPER_MAGIC {
		return
	}
	if flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS); err == nil {
		_ = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags|noCopyOnWrite))
	}
}

// CopiesOnWrite returns the name of the file's file system if overwriting the file needs new space
// and can therefore fail on a full disk. Otherwise it returns "".
func CopiesOnWrite(name string) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer f.Close()
	var s unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &s); err != nil {
		return "", pathError("fstatfs", name, err)
	}
	switch uint32(s.Type) {
	case zfsMagic:
		return "ZFS", nil
	case unix.BCACHEFS_SUPER_MAGIC:
		return "bcachefs", nil
	case unix.BTRFS_SUPER_MAGIC:
		flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
		if err != nil || flags&noCopyOnWrite == 0 {
			return "btrfs", pathError("read the flags of", name, err)
		}
	}
	return "", nil
}

// zfsMagic is the type that OpenZFS reports to statfs(2).
const zfsMagic = 0x2fc1_2fc1

// tryLock takes an open-file-description lock: unlike a POSIX record lock it also refuses a second
// opener within this process, and is not lost when some other descriptor of the file is closed.
func tryLock(f *os.File) error {
	l := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &l)
}

func unlock(f *os.File) error {
	l := unix.Flock_t{Type: unix.F_UNLCK, Whence: io.SeekStart}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &l)
}

const statxMask = unix.STATX_TYPE | unix.STATX_SIZE | unix.STATX_INO | unix.STATX_BTIME

func statName(name string) (Info, error) {
	return statx(unix.AT_FDCWD, name, 0, name)
}

func statFile(f *os.File) (Info, error) {
	return statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, f.Name())
}

func statx(dir int, path string, flags int, name string) (Info, error) {
	var x unix.Statx_t
	if err := unix.Statx(dir, path, flags, statxMask, &x); err != nil {
		return Info{}, pathError("statx", name, err)
	}
	info := Info{Size: int64(x.Size), Inode: x.Ino, Dir: x.Mode&unix.S_IFMT == unix.S_IFDIR}
	if x.Mask&unix.STATX_BTIME != 0 {
		info.Birth = time.Unix(x.Btime.Sec, int64(x.Btime.Nsec)).UTC()
	}
	return info, nil
}

func pathError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: name, Err: err}
}
