//go:build integration || soak

package operations_test

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/txn"
)

// proposals reads the plan of --rebuild, by transaction.
func proposals(t *testing.T, args []string) map[txn.ID]string {
	t.Helper()
	r := clitest.Run(t, append(slices.Clone(args), "-o", "json")...).Want(t, exit.Failure)
	var a struct {
		Transactions []struct {
			ID       txn.ID `json:"transaction_id"`
			Proposal string `json:"proposal"`
		} `json:"transactions"`
	}
	if err := json.Unmarshal([]byte(r.Out), &a); err != nil {
		t.Fatalf("%v in %s", err, r.Out)
	}
	all := map[txn.ID]string{}
	for _, one := range a.Transactions {
		all[one.ID] = one.Proposal
	}
	return all
}

// mute is a database that ends no branch.
type mute struct{ *postgres.Resource }

func (mute) Commit(
	context.Context, txn.Fence, []participant.Branch,
) ([]participant.Finding, error) {
	return nil, errors.New("the line is cut")
}

func (mute) Rollback(
	context.Context, txn.Fence, []participant.Branch,
) ([]participant.Finding, error) {
	return nil, errors.New("the line is cut")
}

// TestRebuildInPostgres loses the log of four transactions: the marker of one says that it
// committed, and that of another one that it never does. Of the others nothing is proven, although
// one was committed: they stay prepared, also when the command is repeated.
func TestRebuildInPostgres(t *testing.T) {
	t.Parallel()
	r := rig.New(t, rig.Config{Schema: []string{doneSchema}})
	want := leaveLost(t, r)
	lost := ""
	for id := range want {
		lost = id.Log().String()
	}
	if err := os.RemoveAll(r.Log); err != nil {
		t.Fatal(err)
	}
	args := withResources(r, "recover", "--rebuild")
	before := countPrepared(t, r.Databases...)
	clitest.Run(t, args...).Want(t, exit.Failure, "the marker at bank_a says committed",
		"the marker at bank_a says rolled back", "not prepared: branch 1", "2 outcomes are unknown",
		"Nothing was changed.", "--replaces "+lost)
	got := proposals(t, args)
	if !maps.Equal(got, want) || countPrepared(t, r.Databases...) != before {
		t.Errorf("proposed: %v, want %v", got, want)
	}
	apply := append(args, "--apply", "--replaces", lost, "--data",
		filepath.Join(t.TempDir(), "new"))
	for _, finished := range []string{"2 finished", "0 finished"} {
		r := clitest.Run(t, apply...).Want(t, exit.Failure, finished, "3 branches remain")
		if strings.Contains(r.Err, "manual action required") {
			t.Errorf("an alarm about what the report says: %s", r.Err)
		}
	}
	for key, n := range map[string]int{"marked": 2, "never": 0, "decided": 1, "open": 0} {
		if got := countRows(t, r, "done WHERE name = '"+key+"'"); got != n {
			t.Errorf("%s is in %d databases, want %d", key, got, n)
		}
	}
	clitest.Run(t, withResources(r, "recover", "--data", apply[len(apply)-1], "--apply",
		"--roll-back", lost)...).Want(t, exit.OK)
}

// openMute starts a coordinator that cannot end branches at bank_b.
func openMute(t *testing.T, r *rig.Rig) *rig.Embedded {
	t.Helper()
	co, err := r.OpenEmbedded(t.Context(), func(c *coordinator.Config) {
		c.Resources[1].Manager = mute{c.Resources[1].Manager.(*postgres.Resource)}
		// A listing during a recovery would find the newer epoch, and stop the coordinator.
		c.SweepEvery = time.Hour
	})
	rig.Must(t, err)
	return co
}

// leaveLost is the life and death of a coordinator. It returns what can be proven about its
// transactions.
func leaveLost(t *testing.T, r *rig.Rig) map[txn.ID]string {
	t.Helper()
	co := openMute(t, r)
	decided := decideCommit(t, r, co)
	clitest.Eventually(t, "bank_a has committed", func() bool {
		return countRows(t, r, "done") == 1
	})
	open := prepareAtAll(t, r, co, insertDone("open"))
	marked := delegated(t, r, co, "marked", true)
	never := delegated(t, r, co, "never", false)
	if _, err := co.Rollback(t.Context(), never, "the client gives up"); err != nil {
		t.Fatal(err)
	}
	clitest.Eventually(t, "the marker says never", func() bool {
		return countRows(t, r, "gavel.marker WHERE decision IS NULL") == 1
	})
	rig.Must(t, co.Close())
	return map[txn.ID]string{decided: "unknown", open.ID: "unknown",
		marked: "commit", never: "roll back"}
}

// delegated does an application's part in a transaction that bank_a decides. It goes no further
// than the vote of bank_b if it is not to commit.
func delegated(t *testing.T, r *rig.Rig, co *rig.Embedded, key string, commit bool) txn.ID {
	t.Helper()
	begun, err := co.Begin(t.Context(), txn.BeginRequest{Resources: r.Names(), Delegate: rig.BankA})
	if err != nil || begun.Delegate != 1 {
		t.Fatalf("%+v, %v", begun, err)
	}
	vote := prepareBranch(t, r.Databases[1], begun.Branches[1].Name, insertDone(key))
	if commit {
		conn := openBranch(t, r.Databases[0].AppURL(), begun.ID, insertDone(key))
		v := pgbranch.Decide(t.Context(), conn, begun.ID,
			txn.AppendDecision(nil, []txn.BranchVote{vote}), pgbranch.PrepareOptions{})
		if v.Vote != txn.VoteCommitted {
			t.Fatalf("%+v", v)
		}
	}
	return begun.ID
}

// TestTheMemoryOfAStoreProves: bank_a has ended both transactions, and bank_b none, when the log is
// lost.
func TestTheMemoryOfAStoreProves(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	clitest.Run(t, append([]string{"recover", "--data", c.Log, "--apply"},
		c.Resources()[:2]...)...).
		Want(t, exit.Failure, "bank_b has unfinished decisions")
	lost := c.Decided.Log().String()
	args := append([]string{"recover", "--rebuild"}, c.Resources()...)
	want := map[txn.ID]string{c.Decided: "commit", c.Undecided: "roll back"}
	if got := proposals(t, args); !maps.Equal(got, want) {
		t.Errorf("proposed: %v, want %v", got, want)
	}
	apply := append(slices.Clone(args), "--apply", "--replaces", lost, "--data",
		filepath.Join(t.TempDir(), "new"))
	for _, soon := range []string{"1ms", "30ms", "90ms", "270ms"} {
		// It may end anywhere.
		clitest.Run(t, append(slices.Clone(apply), "--timeout", soon)...)
	}
	clitest.Run(t, apply...).Want(t, exit.OK, "0 branches remain")
	if c.Has(t, "decided") != [2]bool{true, true} || c.Has(t, "undecided") != [2]bool{} {
		t.Errorf("decided in %v, undecided in %v", c.Has(t, "decided"), c.Has(t, "undecided"))
	}
	clitest.Run(t, args...).Want(t, exit.OK, "No log has left anything prepared.")
}

// TestASidecarProves: the same over the wire, where the participant remembers later epochs.
func TestASidecarProves(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	clitest.Run(t, append([]string{"recover", "--data", c.Log, "--apply"}, c.Resources()[:2]...)...)
	_, resources := startSidecars(t, c.Stores)
	args := append([]string{"recover", "--rebuild"}, resources...)
	want := map[txn.ID]string{c.Decided: "commit", c.Undecided: "roll back"}
	if got := proposals(t, args); !maps.Equal(got, want) {
		t.Errorf("proposed: %v, want %v", got, want)
	}
	clitest.Run(t, append(args, "--apply", "--replaces", c.Decided.Log().String(), "--data",
		filepath.Join(t.TempDir(), "new"))...).Want(t, exit.OK, "2 finished, 0 branches remain")
}

// TestWhatRebuildNeeds: it stops if a resource cannot be asked, and takes the place of no log that
// it was not made to replace.
func TestWhatRebuildNeeds(t *testing.T) {
	t.Parallel()
	c := clitest.MakeCrash(t)
	lost := c.Decided.Log().String()
	args := append([]string{"recover", "--rebuild"}, c.Resources()...)
	for _, more := range [][]string{
		{"--apply", "--data", c.Log}, {"--apply", "--replaces", lost},
		{"--apply", "--replaces", lost, "--data", c.Log}, {"--replaces", "all"},
		{"--apply", "--replaces", lost, "--data", c.Log + "2", "--roll-back", lost},
	} {
		clitest.Run(t, append(slices.Clone(args), more...)...).Want(t, exit.Usage)
	}
	clitest.WantAtTimeout(t, append(args, "--resource", "ledger=grpc://"+testmain.RefusingAddr(t),
		"--insecure", "--timeout"), exit.Unreachable, "ledger", "Nothing was changed.")
}
