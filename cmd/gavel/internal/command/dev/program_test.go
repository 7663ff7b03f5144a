//go:build integration || soak

package dev_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
)

// enterClone changes to a directory of links that stands for a clone, so pasted commands write
// nothing into this one. Its name needs quotes in a shell and in go.mod.
func enterClone(t *testing.T) {
	t.Helper()
	root, err := filepath.Abs("../../../../..")
	if err != nil {
		t.Fatal(err)
	}
	clone := filepath.Join(t.TempDir(), "bob's clone")
	if err := os.Mkdir(clone, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"go.mod", "go.sum", "client", "internal", "participant", "proto",
		"txn"} {
		if err := os.Symlink(filepath.Join(root, name), filepath.Join(clone, name)); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(clone)
	// The program needs no module that this test was not built with.
	t.Setenv("GOPROXY", "off")
}

// TestProgramFitsTheBanks that the flag or the pasted variables name.
func TestProgramFitsTheBanks(t *testing.T) {
	for _, c := range []struct{ flag, bankA, dir string }{
		{"--kv=false", "", "transfer"},
		{"--kv=false", "postgres://app@127.0.0.1:1/bank", "transfer"},
		{"--kv=false", "grpc://127.0.0.1:1", "transferkv"},
		{"--kv", "", "transferkv"},
	} {
		source, err := os.ReadFile(filepath.Join(c.dir, "main.go"))
		if err != nil {
			t.Fatal(err)
		}
		t.Setenv("BANK_A", c.bankA)
		if r := clitest.Run(t, "dev", "--go", c.flag).Want(t, exit.OK); r.Out != string(source) {
			t.Errorf("%+v: it prints another program:\n%s", c, r.Out)
		}
	}
}

// TestProgramDirOverwritesNothing: neither the user's changes, nor another project.
func TestProgramDirOverwritesNothing(t *testing.T) {
	enterClone(t)
	dir := t.TempDir()
	clitest.Run(t, "dev", "--go-dir", dir).Want(t, exit.OK, "builds against", "bob's clone")
	const changed = "package main\n"
	program := filepath.Join(dir, "main.go")
	if err := os.WriteFile(program, []byte(changed), 0o600); err != nil {
		t.Fatal(err)
	}
	clitest.Run(t, "dev", "--go-dir", dir).Want(t, exit.OK, "it is unchanged")
	if err := os.Remove(filepath.Join(dir, "go.mod")); err != nil {
		t.Fatal(err)
	}
	clitest.Run(t, "dev", "--go-dir", dir).Want(t, exit.Refused, "is not empty")
	clitest.Run(t, "dev", "--go-dir", program).Want(t, exit.Usage, "not a directory")
	clitest.Run(t, "dev", "--go-dir", "").Want(t, exit.Usage, "--go-dir")
	if text, err := os.ReadFile(program); string(text) != changed {
		t.Errorf("main.go is %q (%v)", text, err)
	}
}

func TestProgramDirNeedsClone(t *testing.T) {
	t.Chdir(t.TempDir())
	clitest.Run(t, "dev", "--go-dir", "transfer").Want(t, exit.Failure, "no clone of gavel")
	if left, err := os.ReadDir("."); err != nil || len(left) > 0 {
		t.Errorf("it wrote %v (%v)", left, err)
	}
}
