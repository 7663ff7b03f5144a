//go:build integration || soak

package operations_test

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// logWithKeyTable returns a directory whose log has one table of idempotency keys.
func logWithKeyTable(t *testing.T) string {
	t.Helper()
	dir := testdb.Log(t)
	c, err := coordinator.Open(t.Context(), coordinator.Config{Dir: dir, KeysInMemory: 1,
		SegmentSize: testdb.SegmentSize, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	b, err := c.Begin(t.Context(), txn.BeginRequest{Key: "order 1"})
	if err == nil {
		_, err = c.Commit(t.Context(), txn.CommitRequest{ID: b.ID, Ack: txn.AckApplied})
	}
	if err != nil {
		t.Fatal(err)
	}
	testmain.Await(t, "the key is in a table", func() bool {
		state, _, err := coordinator.ReadState(vfs.OS(), dir)
		return err == nil && len(state.Tables()) == 1
	})
	return dir
}

// keysInPostgres: the commands see the tables of idempotency keys there.
func keysInPostgres(t *testing.T, srv *pghost.Server) {
	at, back := logAt(srv, "keys"), filepath.Join(t.TempDir(), "back")
	clitest.Run(t, "log", "move", logWithKeyTable(t), at).Want(t, exit.OK)
	clitest.Run(t, "log", "stat", at).Want(t, exit.OK, "of idempotency keys in 1 tables")
	clitest.Run(t, "log", "verify", at).Want(t, exit.OK)
	const resize = "UPDATE gavel.log_keys SET size = size %s 1 WHERE name = 'keys'"
	testdb.Exec(t, srv, "postgres", fmt.Sprintf(resize, "+"))
	clitest.Run(t, "log", "verify", at).Want(t, exit.Failure, "wrong size", "might run twice")
	clitest.Run(t, "log", "move", at, back).Want(t, exit.Refused, "wrong size", "was not moved")
	testdb.Exec(t, srv, "postgres", fmt.Sprintf(resize, "-"))
	clitest.Run(t, "log", "move", at, back).Want(t, exit.OK)
	clitest.Run(t, "log", "stat", back).Want(t, exit.OK, "of idempotency keys in 1 tables")
	clitest.Run(t, "log", "verify", back).Want(t, exit.OK)
}
