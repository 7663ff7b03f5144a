package commands_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/participant/kv"
)

func TestCompact(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	clitest.Run(t, "kv", "compact", dir).Want(t, exit.Refused, "no key-value store",
		"Nothing was changed",
		"kv.db")
	s, err := kv.Open(kv.Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	clitest.Run(t, "kv", "compact", dir).Want(t, exit.Refused, "in use", "Nothing was changed")
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	clitest.Run(t, "kv", "compact", dir).Want(t, exit.OK, " before", " after")
	clitest.Run(t, "kv", "compact", dir, "-o", "json").Want(t, exit.OK, `"bytes_after": `)
	clitest.Run(t, "kv", "compact").Want(t, exit.Usage)
	clitest.Run(t, "kv").Want(t, exit.Usage, "compact")

	next, err := kv.Open(kv.Config{Dir: dir})
	if err != nil || next.Identity() != s.Identity() {
		t.Fatalf("it is another store, %v", err)
	}
	if err := next.Close(); err != nil {
		t.Fatal(err)
	}
	broken := filepath.Join(dir, "kv.db")
	if err := os.WriteFile(broken, make([]byte, 1<<16), 0o600); err != nil {
		t.Fatal(err)
	}
	clitest.Run(t, "kv", "compact", dir).Want(t, exit.Refused, "The store is unchanged",
		"compact "+dir)
}
