//go:build unix && !linux

package subprocess

import "syscall"

// endWithParent can do nothing here: only Linux tells a child of its parent's death.
func endWithParent(*syscall.SysProcAttr, syscall.Signal) {}

// childrenOf returns nothing: without /proc the children are left to notice the server's death,
// which they do within moments.
func childrenOf(int) []int { return nil }

func alive(int) bool { return false }
