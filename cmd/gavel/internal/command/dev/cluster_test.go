//go:build integration || soak

package dev_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
)

// onPath puts a program named etcd on the PATH.
func onPath(t *testing.T, program string) {
	t.Helper()
	dir := t.TempDir()
	if err := os.Symlink(program, filepath.Join(dir, "etcd")); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

// TestNodesNeedEtcd of a version that will do. Without it nothing is started, and the message says
// how to get it.
func TestNodesNeedEtcd(t *testing.T) {
	run := func(says string) {
		t.Helper()
		clitest.Run(t, "dev", "--nodes", "3", "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0").
			Want(t, exit.Unreachable, says, "https://github.com/etcd-io/etcd/releases")
	}
	t.Setenv("PATH", t.TempDir())
	run("there is no program etcd on the PATH")
	old := filepath.Join(t.TempDir(), "old")
	script := []byte("#!/bin/sh\necho 'etcd Version: 3.4.23'\n")
	if err := os.WriteFile(old, script, 0o700); err != nil {
		t.Fatal(err)
	}
	onPath(t, old)
	run(`is version "3.4.23"`)
}

// TestNodesAreOneOrThree: other numbers are refused.
func TestNodesAreOneOrThree(t *testing.T) {
	for _, n := range []string{"0", "2", "5"} {
		clitest.Run(t, "dev", "--nodes", n).Want(t, exit.Usage, "--nodes must be one of 1, 3")
	}
}
