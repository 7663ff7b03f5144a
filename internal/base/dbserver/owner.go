package dbserver

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
)

// owner is the operating system's user that servers run as. The zero owner is the caller itself.
type owner struct {
	drop     bool
	uid, gid uint32
}

// userOf returns the user that servers run as: the caller, or for root the first of names that
// exists.
func userOf(names []string) (owner, error) {
	if os.Geteuid() != 0 {
		return owner{}, nil
	}
	for _, name := range names {
		if u, err := user.Lookup(name); err == nil {
			return parseOwner(u)
		}
	}
	return owner{}, fmt.Errorf("the server refuses to run as root, and this host has no user %s: "+
		"run as another user", strings.Join(names, " or "))
}

func parseOwner(u *user.User) (owner, error) {
	uid, err1 := strconv.ParseUint(u.Uid, 10, 32)
	gid, err2 := strconv.ParseUint(u.Gid, 10, 32)
	if err := errors.Join(err1, err2); err != nil {
		return owner{}, fmt.Errorf("user %s: %w", u.Username, err)
	}
	return owner{drop: true, uid: uint32(uid), gid: uint32(gid)}, nil
}

func (o owner) give(path string) error {
	if !o.drop {
		return nil
	}
	return os.Chown(path, int(o.uid), int(o.gid))
}

// canEnter finds the directory above a server's own that its user may not pass. Left to itself this
// ends in a "permission denied" about a program that is perfectly executable.
func (o owner) canEnter(dir string) error {
	if !o.drop {
		return nil
	}
	for ; ; dir = filepath.Dir(dir) {
		info, err := os.Stat(dir)
		if err != nil {
			return err
		}
		if !o.mayPass(info) {
			return fmt.Errorf(
				"the server must not run as root and runs as user %d, which may not enter %s: "+
					"choose another directory or 'chmod o+x' that one",
				o.uid,
				dir,
			)
		}
		if dir == filepath.Dir(dir) {
			return nil
		}
	}
}
