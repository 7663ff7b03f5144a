//go:build unix

package vfs

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestLockEndsWhileAChildHasItsDescriptor(t *testing.T) {
	name := filepath.Join(t.TempDir(), "LOCK")
	for range 2 {
		lock, err := osFS{}.Lock(name, "test")
		if err != nil {
			t.Fatal(err)
		}
		inherited, err := unix.Dup(int(lock.(interface{ Fd() uintptr }).Fd()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Close(inherited) })
		if err := lock.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
