package kv

import (
	"errors"
	"fmt"
	"path/filepath"
)

// disposableDir is the name that package gaveltest gives to the directory of a store. The store is
// deleted with its test, so it need not survive a power failure.
const disposableDir = "gaveltest-disposable"

var errWindows = fmt.Errorf("%w: a kv store cannot be made durable on Windows; run it on Linux",
	errors.ErrUnsupported)

// checkSystem refuses a store that must be durable on a system that cannot sync a directory.
func checkSystem(goos, dir string) error {
	if goos == "windows" && filepath.Base(dir) != disposableDir {
		return errWindows
	}
	return nil
}
