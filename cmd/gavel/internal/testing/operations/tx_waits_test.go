//go:build integration || soak

package operations_test

import (
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/txn"
)

// TestCommandsNameWhatABranchWaitsFor: first its resource is paused, then it is down. The
// coordinator answers all the time.
func TestCommandsNameWhatABranchWaitsFor(t *testing.T) {
	t.Parallel()
	installation, srv := newPrivateRig(t)
	s := serveRig(t, installation, "--sweep", "20ms", "--drain", "100ms")
	c := dialServer(t, s)
	// After an intent, the answer to a rollback waits until a database confirms the epoch.
	prepare := func() string {
		var begun txn.Begun
		clitest.Eventually(t, "a transaction has an intent", func() bool {
			var err error
			begun, err = c.Begin(t.Context(), txn.BeginRequest{Resources: installation.Names(),
				Timeout: time.Hour})
			if err != nil {
				return false
			}
			_, _ = c.Commit(t.Context(), txn.CommitRequest{ID: begun.ID, Intent: true})
			d, err := c.Details(t.Context(), begun.ID)
			return err == nil && d.Plan == txn.PlanParallel
		})
		prepareBranch(t, installation.Databases[0], begun.Branches[0].Name,
			insertDone(begun.ID.String()))
		return begun.ID.String()
	}
	first, second := prepare(), prepare()

	runAt(t, s, "resource", "pause", "bank_a", "--timeout", "1m").Want(t, exit.OK)
	const paused = "bank_a: paused by an operator, until gavel resource resume bank_a"
	runAt(t, s, "tx", "show", first, "--timeout", "1m").Want(t, exit.Unknown, paused)
	runAt(t, s, "tx", "rollback", first, "--reason", "x", "--timeout", "1m").Want(t, exit.OK)
	runAt(t, s, "tx", "show", first, "--timeout", "1m").Want(t, exit.Aborted, paused,
		"may keep their locks")
	runAt(t, s, "audit", "--tx", first[30:], "--timeout", "1m").Want(t, exit.OK, first)

	runAt(t, s, "resource", "resume", "bank_a", "--timeout", "1m").Want(t, exit.OK)
	srv.Kill()
	var r clitest.Result
	defer func() { t.Log(r) }()
	clitest.Eventually(t, "tx rollback names the database", func() bool {
		r = runAt(t, s, "tx", "rollback", second, "--reason", "x", "--timeout", "1s")
		return r.Code == exit.Unreachable && strings.Contains(r.Err, "the coordinator runs, but") &&
			strings.Contains(r.Err, " is down: ") &&
			strings.Contains(r.Err, "has decided to roll back")
	})
}
