//go:build integration || soak

package operations_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// TestCommandsNameWhatABranchWaitsFor: first its resource is paused, then it is down. The
// coordinator answers all the time.
func TestCommandsNameWhatABranchWaitsFor(t *testing.T) {
	srv := testdb.StartPostgres(t, pghost.Config{Name: "waits"})
	testdb.Exec(t, srv, "postgres", "CREATE DATABASE other")
	t.Setenv("DB", srv.DSN("postgres"))
	t.Setenv("OTHER", srv.DSN("other"))
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--resource", "db=env:DB",
		"--resource", "other=env:OTHER", "--sweep", "20ms", "--drain", "100ms")
	t.Setenv("GAVEL_ADDR", s.GRPC)
	c, err := remote.Dial(s.GRPC)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	// After an intent, the answer to a rollback waits until a database confirms the epoch.
	prepare := func() string {
		var begun txn.Begun
		clitest.Eventually(t, "a transaction has an intent", func() bool {
			begun, err = c.Begin(t.Context(), txn.BeginRequest{Resources: []string{"db", "other"},
				Timeout: time.Hour})
			if err != nil {
				return false
			}
			_, _ = c.Commit(t.Context(), txn.CommitRequest{ID: begun.ID, Intent: true})
			d, err := c.Details(t.Context(), begun.ID)
			return err == nil && d.Plan == txn.PlanParallel
		})
		testdb.Exec(t, srv, "postgres", fmt.Sprintf("BEGIN; PREPARE TRANSACTION '%s'",
			begun.Branches[0].Name))
		return begun.ID.String()
	}
	first, second := prepare(), prepare()

	clitest.Run(t, "resource", "pause", "db", "--timeout", "1m").Want(t, exit.OK)
	const paused = "db: paused by an operator, until gavel resource resume db"
	clitest.Run(t, "tx", "show", first, "--timeout", "1m").Want(t, exit.Unknown, paused)
	clitest.Run(t, "tx", "rollback", first, "--reason", "x", "--timeout", "1m").Want(t, exit.OK)
	clitest.Run(t, "tx", "show", first, "--timeout", "1m").Want(t, exit.Aborted, paused,
		"may keep their locks")
	clitest.Run(t, "audit", "--tx", first[30:], "--timeout", "1m").Want(t, exit.OK, first)

	clitest.Run(t, "resource", "resume", "db", "--timeout", "1m").Want(t, exit.OK)
	if err := srv.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	var r clitest.Result
	defer func() { t.Log(r) }()
	clitest.Eventually(t, "tx rollback names the database", func() bool {
		r = clitest.Run(t, "tx", "rollback", second, "--reason", "x", "--timeout", "1s")
		return r.Code == exit.Unreachable && strings.Contains(r.Err, "the coordinator runs, but") &&
			strings.Contains(r.Err, " is down: ") &&
			strings.Contains(r.Err, "has decided to roll back")
	})
}
