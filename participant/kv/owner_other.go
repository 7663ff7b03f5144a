//go:build !linux

package kv

import "io/fs"

// copyOwner does nothing: the new file belongs to the user who runs the compaction.
func copyOwner(string, fs.FileInfo) error { return nil }
