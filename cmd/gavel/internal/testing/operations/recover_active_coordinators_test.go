//go:build integration || soak

package operations_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/participant"
)

// TestRebuildBesideItsCoordinator: a coordinator whose files are gone still ends its transactions.
// No new log takes their place but by consent, and only if the databases can prove all that it
// knows.
func TestRebuildBesideItsCoordinator(t *testing.T) {
	t.Parallel()
	r := rig.New(t, rig.Config{Schema: []string{doneSchema}})
	co := openMute(t, r)
	delegated(t, r, co, "marked", true)
	lost := co.LogID().String()
	resources := withResources(r)
	plan := append([]string{"recover", "--rebuild"}, resources...)
	clitest.Run(t, plan...).Want(t, exit.Failure,
		"A coordinator works on log "+lost+": epoch 2 has "+
			"the right to finish branches at bank_a (session ", "gavel tx ls")
	place := filepath.Join(t.TempDir(), "new")
	apply := append(slices.Clone(plan), "--apply", "--replaces", lost, "--data", place)
	clitest.Run(t, apply...).Want(t, exit.Refused, "a coordinator still works on log "+lost,
		"Nothing was changed.", "add --accept-coordinator")
	if _, err := os.Stat(place); !os.IsNotExist(err) {
		t.Errorf("a new log was made: %v", err)
	}
	consent := append(slices.Clone(apply), "--accept-coordinator")
	clitest.Run(t, consent...).Want(t, exit.OK, "1 finished")

	prepareAtAll(t, r, co, insertDone("open"))
	// A coordinator without its files begins no transaction, so they are deleted only now.
	if err := os.RemoveAll(r.Log); err != nil {
		t.Fatal(err)
	}
	clitest.Run(t, consent...).Want(t, exit.Refused, "cannot prove 1 outcome")
	rollBack := slices.Concat([]string{"recover", "--data", place, "--apply", "--roll-back", lost},
		resources)
	clitest.Run(t, rollBack...).Want(t, exit.Refused, "a coordinator still works on log "+lost)
	rig.Must(t, co.Close())
	clitest.Run(t, rollBack...).Want(t, exit.OK, "2 finished")
}

// TestOrderStopsTheOldCoordinator: an order about a transaction of a replaced log stops a
// coordinator that still works on that log, and its dry run says so.
func TestOrderStopsTheOldCoordinator(t *testing.T) {
	t.Parallel()
	r := rig.New(t, rig.Config{Schema: []string{doneSchema}})
	co := openMute(t, r)
	open := prepareAtAll(t, r, co, insertDone("open"))
	place := filepath.Join(t.TempDir(), "new")
	clitest.Run(t, "log", "init", "--replaces", co.LogID().String(), place).Want(t, exit.OK)
	s := clitest.Start(t, withResources(r, "coordinator", "--data", place)...)
	order := []string{"tx", "resolve", open.ID.String(), "--abort", "--coordinator", s.GRPC}
	var shown clitest.Result
	clitest.Eventually(t, "both branches are listed", func() bool {
		shown = clitest.Run(t, append(order, "--dry-run")...)
		return strings.Count(shown.Out, "an order stops a coordinator that still works on log "+
			co.LogID().String()) == 2
	})
	_, etag, _ := strings.Cut(shown.Out, "--etag ")
	clitest.Run(t, append(order, "--etag", etag[:16], "--reason", "the log is lost")...).
		Want(t, exit.OK, "done: each branch has ended")
	if err := co.Err(); err != nil {
		t.Fatalf("it has stopped before it acts: %v", err)
	}
	if _, err := co.Rollback(t.Context(), open.ID, "the client gives up"); err != nil {
		t.Fatal(err)
	}
	clitest.Eventually(t, "it stops", func() bool {
		return errors.Is(co.Err(), participant.ErrFenced)
	})
	rig.Must(t, co.Close())
}

// TestParticipantKnowsItsCoordinator: a participant tells when it was called last.
func TestParticipantKnowsItsCoordinator(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	_, resources := startSidecars(t, c.Stores)
	clitest.Start(t, append([]string{"coordinator", "--data", c.Log, "--sweep", "100ms"},
		resources...)...)
	clitest.Eventually(t, "it is noticed", func() bool {
		r := clitest.Run(t, slices.Concat([]string{"recover", "--rebuild", "--apply", "--replaces",
			c.Decided.Log().String(), "--data", filepath.Join(t.TempDir(), "new")}, resources)...)
		return r.Code == exit.Refused
	})
}
