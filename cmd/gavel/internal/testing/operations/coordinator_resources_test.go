//go:build integration || soak

package operations_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestResourceIsAddedToARunningCoordinator by its name in the settings file: transactions can use
// it, and when it is removed its store is free for another process.
func TestResourceIsAddedToARunningCoordinator(t *testing.T) {
	t.Parallel()
	dir, store := t.TempDir()+"/log", t.TempDir()
	clitest.Run(t, "log", "init", dir).Want(t, exit.OK)
	file := filepath.Join(t.TempDir(), "gavel.yaml")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	settings := "data: " + dir + "\nresource:\n  here: kv:" + t.TempDir() + "\n"
	write(settings)
	s := clitest.Start(t, "coordinator", "--config", file)
	at := "--coordinator=" + s.GRPC
	add := []string{"resource", "add", at, "there"}
	clitest.Run(t, add...).Want(t, exit.Usage, "write it there first")
	clitest.Run(t, "resource", "add", at, "kv:"+store).Want(t, exit.Usage)
	write(settings + "  there: kv:" + store + "\n")
	clitest.Run(t, add...).Want(t, exit.OK, "there: added")
	clitest.Run(t, add...).Want(t, exit.Usage, "in use")
	testmain.Await(t, "the new resource is up", func() bool {
		r := clitest.Run(t, "resource", "ls", at)
		return r.Code == exit.OK && len(r.Out) > 0 && !strings.Contains(r.Out, "down")
	})
	clitest.Run(t, "resource", "rm", at, "there").Want(t, exit.OK)
	clitest.Run(t, add...).Want(t, exit.OK)
}
