//go:build integration || soak

package operations_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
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
	t.Setenv("BANK_A", srv.TCPDSN(databases[0]))
	t.Setenv("BANK_B", srv.TCPDSN(databases[1]))
	keepMarkers(t)
	old := clitest.Log(t)
	want := leaveLost(t, old)
	lost := ""
	for id := range want {
		lost = id.Log().String()
	}
	if err := os.RemoveAll(old); err != nil {
		t.Fatal(err)
	}
	args := []string{"recover", "--rebuild", "--resource", "bank_a=env:BANK_A", "--resource",
		"bank_b=env:BANK_B"}
	before := count(t, prepared)
	clitest.Run(t, args...).Want(t, exit.Failure, "the marker at bank_a says committed",
		"the marker at bank_a says rolled back", "not prepared: branch 1", "2 outcomes are unknown",
		"Nothing was changed.", "--replaces "+lost)
	if got := proposals(t, args); !equal(got, want) || count(t, prepared) != before {
		t.Errorf("proposed: %v, want %v", got, want)
	}
	apply := append(args, "--apply", "--replaces", lost, "--log", filepath.Join(t.TempDir(), "new"))
	for _, finished := range []string{"2 finished", "0 finished"} {
		r := clitest.Run(t, apply...).Want(t, exit.Failure, finished, "3 branches remain")
		if strings.Contains(r.Err, "manual action required") {
			t.Errorf("an alarm about what the report says: %s", r.Err)
		}
	}
	for key, n := range map[string]int{"marked": 2, "never": 0, "decided": 1, "open": 0} {
		if got := count(t, "SELECT FROM done WHERE key = '"+key+"'"); got != n {
			t.Errorf("%s is in %d databases, want %d", key, got, n)
		}
	}
	clitest.Run(t, "recover", "--log", apply[len(apply)-1], "--apply", "--roll-back", lost,
		"--resource", "bank_a=env:BANK_A", "--resource", "bank_b=env:BANK_B").Want(t, exit.OK)
}

// keepMarkers lets bank_a decide transactions.
func keepMarkers(t *testing.T) {
	t.Helper()
	admin(t, databases[0], strings.Join(pgbranch.MarkerSchema("postgres"), ";"))
	count(t, "TRUNCATE done")
}

func equal(a, b map[txn.ID]string) bool {
	for id := range a {
		if a[id] != b[id] {
			return false
		}
	}
	return len(a) == len(b)
}

// openMute starts a coordinator that cannot end branches at bank_b, and returns how to end it.
func openMute(t *testing.T, dir string) (co *coordinator.Coordinator, end func()) {
	t.Helper()
	var resources []coordinator.Resource
	var closers []participant.Closer
	for _, name := range databases {
		r, err := postgres.New(postgres.Config{Name: name, DSN: srv.DSN(name)})
		if err != nil {
			t.Fatal(err)
		}
		closers = append(closers, r)
		resources = append(resources, coordinator.Resource{Name: name, Manager: r})
	}
	resources[1].Manager = mute{resources[1].Manager.(*postgres.Resource)}
	// It lists only once: a listing during a recovery would find the newer epoch, and stop it.
	co, err := coordinator.Open(t.Context(), coordinator.Config{Dir: dir, Resources: resources,
		SweepEvery: time.Hour, SegmentSize: clitest.SegmentSize,
		Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	end = sync.OnceFunc(func() {
		err := co.Close()
		for _, r := range closers {
			err = errors.Join(err, r.Close())
		}
		if err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(end)
	return co, end
}

// leaveLost is the life and death of a coordinator. It returns what can be proven about its
// transactions.
func leaveLost(t *testing.T, dir string) map[txn.ID]string {
	t.Helper()
	co, end := openMute(t, dir)
	defer end()
	decided, votes := prepare(t, co, "decided")
	r, err := co.Commit(t.Context(), txn.CommitRequest{ID: decided.ID, Votes: votes,
		Ack: txn.AckDecided})
	if err != nil || r.Outcome != txn.OutcomeCommitted {
		t.Fatalf("%+v, %v", r, err)
	}
	clitest.Eventually(t, "bank_a has committed", func() bool {
		return count(t, "SELECT FROM done") == 1
	})
	open, _ := prepare(t, co, "open")
	marked := delegated(t, co, "marked", true)
	never := delegated(t, co, "never", false)
	if _, err := co.Rollback(t.Context(), never, "the client gives up"); err != nil {
		t.Fatal(err)
	}
	clitest.Eventually(t, "the marker says never", func() bool {
		r, err := connect(t, databases[0]).Exec(t.Context(),
			"SELECT FROM gavel.marker WHERE decision IS NULL").ReadAll()
		return err == nil && len(r[0].Rows) == 1
	})
	return map[txn.ID]string{decided.ID: "unknown", open.ID: "unknown",
		marked: "commit", never: "roll back"}
}

// delegated does an application's part in a transaction that bank_a decides. It goes no further
// than the vote of bank_b if it is not to commit.
func delegated(t *testing.T, co *coordinator.Coordinator, key string, commit bool) txn.ID {
	t.Helper()
	begun, err := co.Begin(t.Context(), txn.BeginRequest{Resources: databases[:],
		Delegate: databases[0]})
	if err != nil || begun.Delegate != 1 {
		t.Fatalf("%+v, %v", begun, err)
	}
	work := func(e txn.Enlisted) *pgconn.PgConn {
		conn := connect(t, e.Resource)
		err := pgbranch.Begin(t.Context(), conn, pgbranch.BeginOptions{ID: begun.ID})
		if err == nil {
			_, err = conn.Exec(t.Context(), "INSERT INTO done VALUES ('"+key+"')").ReadAll()
		}
		if err != nil {
			t.Fatal(err)
		}
		return conn
	}
	b := begun.Branches[1]
	v := pgbranch.Prepare(t.Context(), work(b), b.Name, pgbranch.PrepareOptions{})
	if v.Vote != txn.VoteYes {
		t.Fatalf("%+v", v)
	}
	if commit {
		votes := []txn.BranchVote{{Branch: b.Branch, Vote: v.Vote, Evidence: v.Evidence}}
		v = pgbranch.Decide(t.Context(), work(begun.Branches[0]), begun.ID,
			txn.AppendDecision(nil, votes), pgbranch.PrepareOptions{})
		if v.Vote != txn.VoteCommitted {
			t.Fatalf("%+v", v)
		}
	}
	return begun.ID
}

// TestTheMemoryOfAStoreProves: bank_a has ended both transactions, and bank_b none, when the log is
// lost.
func TestTheMemoryOfAStoreProves(t *testing.T) {
	c := clitest.MakeCrash(t)
	clitest.Run(t, append([]string{"recover", "--log", c.Log, "--apply"}, c.Resources()[:2]...)...).
		Want(t, exit.Failure, "bank_b has unfinished decisions")
	lost := c.Decided.Log().String()
	args := append([]string{"recover", "--rebuild"}, c.Resources()...)
	want := map[txn.ID]string{c.Decided: "commit", c.Undecided: "roll back"}
	if got := proposals(t, args); !equal(got, want) {
		t.Errorf("proposed: %v, want %v", got, want)
	}
	apply := append(slices.Clone(args), "--apply", "--replaces", lost, "--log",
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
	c := clitest.MakeCrash(t)
	clitest.Run(t, append([]string{"recover", "--log", c.Log, "--apply"}, c.Resources()[:2]...)...)
	resources := c.Resources()
	for i, name := range clitest.Names {
		s := clitest.Start(t, "participant", "--name", name, "--kv", c.Stores[i])
		defer s.Stop(t)
		resources[2*i+1] = name + "=grpc://" + s.GRPC
	}
	args := append([]string{"recover", "--rebuild"}, resources...)
	want := map[txn.ID]string{c.Decided: "commit", c.Undecided: "roll back"}
	if got := proposals(t, args); !equal(got, want) {
		t.Errorf("proposed: %v, want %v", got, want)
	}
	clitest.Run(t, append(args, "--apply", "--replaces", c.Decided.Log().String(), "--log",
		filepath.Join(t.TempDir(), "new"))...).Want(t, exit.OK, "2 finished, 0 branches remain")
}

// TestWhatRebuildNeeds: it stops if a resource cannot be asked, and takes the place of no log that
// it was not made to replace.
func TestWhatRebuildNeeds(t *testing.T) {
	c := clitest.MakeCrash(t)
	lost := c.Decided.Log().String()
	args := append([]string{"recover", "--rebuild"}, c.Resources()...)
	for _, more := range [][]string{
		{"--apply", "--log", c.Log}, {"--apply", "--replaces", lost},
		{"--apply", "--replaces", lost, "--log", c.Log}, {"--replaces", "all"},
		{"--apply", "--replaces", lost, "--log", c.Log + "2", "--roll-back", lost},
	} {
		clitest.Run(t, append(slices.Clone(args), more...)...).Want(t, exit.Usage)
	}
	clitest.WantAtTimeout(t, append(args, "--resource", "ledger=grpc://"+testmain.RefusingAddr(t),
		"--insecure", "--timeout"), exit.Unreachable, "ledger", "Nothing was changed.")
}
