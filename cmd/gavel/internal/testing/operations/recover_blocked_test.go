//go:build integration || soak

package operations_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// blocked is a decided transaction whose branches the coordinator's role may not finish, and the
// command lines that somebody may ask about it.
type blocked struct {
	t         *testing.T
	srv       *pghost.Server
	log       string
	resources []string
	server    *clitest.Server
	id        txn.ID
}

// TestBlockedBranchHasOneExplanation: the coordinator's role loses its grant between the prepare
// and the commit. Whatever an operator looks at says the same about it, with the statement to run.
// When that was run the transaction is finished by the coordinator that waits for it.
func TestBlockedBranchHasOneExplanation(t *testing.T) {
	t.Parallel()
	r, srv := newPrivateRig(t)
	b := &blocked{t: t, srv: srv, log: r.Log}
	testdb.Exec(t, srv, "postgres", `CREATE ROLE "the app" LOGIN IN ROLE app ROLE gavel`)
	for _, d := range r.Databases {
		b.resources = append(b.resources, "--resource", d.Name+"="+d.FlagURL(rig.CoordinatorRole))
	}
	b.start()
	b.decide()
	says := b.said()
	b.everywhere(says)
	journal := b.server.Stop(t).Err
	if n := strings.Count(journal, quoted(t, says)); n != len(clitest.Names) {
		t.Errorf("the journal has it %d times, want once for each branch: %s", n, journal)
	}
	b.recover().Want(t, exit.Failure, says, "Nothing was changed. Do the manual actions above")
	applyInVain(t, b.recover).Want(t, exit.Failure, says, "2 branches remain")

	b.start()
	b.everywhere(b.said())
	_, grant, _ := strings.Cut(says, "run: ")
	testdb.Exec(t, srv, "postgres", grant)
	clitest.Eventually(t, "it is committed, without a restart", func() bool {
		shown := runAt(t, b.server, "tx", "show", b.id.String())
		return strings.Contains(shown.Out, "state    COMMITTED")
	})
	b.recover().Want(t, exit.OK, "Nothing is in doubt.")
	if n := countRows(t, r, "done WHERE name = 'blocked'"); n != len(clitest.Names) {
		t.Errorf("it is committed in %d databases", n)
	}
}

func quoted(t *testing.T, s string) string {
	t.Helper()
	b, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Trim(string(b), `"`)
}

func (b *blocked) start() {
	b.t.Helper()
	b.server = clitest.Start(b.t, slices.Concat([]string{"coordinator", "--data", b.log,
		"--log-format", "json"}, b.resources)...)
}

// decide commits a transaction whose branches belong to the application's role, as an SDK prepares
// them that knows of no owner role. The grant is revoked in between.
func (b *blocked) decide() {
	b.t.Helper()
	c := dialServer(b.t, b.server)
	begun, err := c.Begin(b.t.Context(), txn.BeginRequest{Resources: clitest.Names[:]})
	if err != nil {
		b.t.Fatal(err)
	}
	b.id = begun.ID
	var votes []txn.BranchVote
	for _, e := range begun.Branches {
		votes = append(votes, b.prepare(e))
	}
	testdb.Exec(b.t, b.srv, "postgres", `REVOKE "the app" FROM gavel`)
	r, err := c.Commit(b.t.Context(), txn.CommitRequest{ID: b.id, Votes: votes,
		Ack: txn.AckDecided})
	if err != nil || r.Outcome != txn.OutcomeCommitted {
		b.t.Fatalf("%+v, %v", r, err)
	}
}

func (b *blocked) prepare(e txn.Enlisted) txn.BranchVote {
	b.t.Helper()
	url := clitest.URLAs(b.srv, "the%20app", e.Resource)
	conn := openBranch(b.t, url, b.id, insertDone("blocked"))
	v := pgbranch.Prepare(b.t.Context(), conn, e.Name, pgbranch.PrepareOptions{})
	return txn.BranchVote{Branch: e.Branch, Vote: v.Vote, Evidence: v.Evidence}
}

func (b *blocked) recover(more ...string) clitest.Result {
	b.t.Helper()
	args := slices.Concat([]string{"recover", "--data", b.log}, b.resources, more)
	return clitest.Run(b.t, args...)
}

// said is what the API says that both branches wait for, as soon as they do.
func (b *blocked) said() (says string) {
	b.t.Helper()
	c := dialServer(b.t, b.server)
	clitest.Eventually(b.t, "both branches wait for an operator", func() bool {
		r, err := c.Outcome(b.t.Context(), b.id)
		if err != nil {
			b.t.Fatal(err)
		}
		says = r.Branches[0].LastError
		return r.Branches[0].NeedsOperator && r.Branches[1].NeedsOperator &&
			r.Branches[1].LastError == says
	})
	if !strings.Contains(says, `run: GRANT "the app" TO "gavel"`) || !strings.HasSuffix(says, ";") {
		b.t.Errorf("it does not end with what is to be run: %s", says)
	}
	return says
}

// everywhere looks at everything that tells of the transaction while its coordinator runs. Nothing
// comes behind the statement that could be copied with it.
func (b *blocked) everywhere(says string) {
	b.t.Helper()
	runAt(b.t, b.server, "tx", "ls").Want(b.t, exit.OK, "bank_a: "+says+"\n")
	runAt(b.t, b.server, "tx", "show", b.id.String()).Want(b.t, exit.OK, "bank_a: "+says+"\n",
		"bank_b: "+says+"\n", "Do what the lines above say")
	b.recover().Want(b.t, exit.Failure, "@W the log has a commit decision; "+says+"\n",
		"automatically after the manual actions above")
	clitest.Eventually(b.t, "/readyz?verbose says it", func() bool {
		page := getPage(b.t, b.server, "/readyz?verbose")
		return strings.Contains(page, "+]resource bank_a: postgres, 1 prepared here, 1 pending, "+
			"1 blocked: "+says+"\n") && strings.Contains(page, "+]resource bank_b: ") &&
			strings.Count(page, says) == len(clitest.Names)
	})
}
