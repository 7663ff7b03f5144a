//go:build integration || soak

package pghost

import "github.com/gavel-tx/gavel/internal/base/dbserver"

// Sweep lets a test remove what a killed process has left, without starting a server for it.
func Sweep(parent string) { dbserver.Sweep(parent, serverKind()) }
