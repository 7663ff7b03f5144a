//go:build integration || soak

package guides

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// examples is the folder of the programs that users copy.
const examples = root + "/examples/"

// transfer is of money, from an account at bank_a to one at bank_b.
type transfer struct{ from, to, amount string }

func (x transfer) String() string { return x.amount + " from " + x.from + " to " + x.to }

// example is a way to make a transfer.
type example struct {
	name string
	// move makes it. The variables are added to those that it has.
	move func(t *testing.T, x transfer, env ...string) said
	// losing makes a way to the coordinator that loses the first answer to a commit. It is nil for
	// what asks through the SDK, whose own tests lose more than that.
	losing func(*testing.T, *rig.Rig) *lossy
	// sessions says that it speaks with the sidecars itself.
	sessions bool
}

func TestTransfers(t *testing.T) {
	t.Parallel()
	r, python := startWithSidecars(t), languages.PythonEnvironment(t, root)
	env := listExampleEnv(t, r, "PYTHONPATH="+languages.PythonClient(t, root, python))
	commit, execute := losingHTTP("CommitTransaction"), losingHTTP("ExecuteTransaction")
	t.Run("killed client", func(t *testing.T) { expectKilled(t, r) })
	t.Run("report", func(t *testing.T) { expectReport(t, r) })
	checkExamples(t, r, []example{
		{name: "pgx", move: program(env, buildExample(t, "pgx"))},
		{name: "curl and psql", move: program(env, examples+"curl/transfer.sh"), losing: commit},
		{name: "curl", move: program(env, examples+"curl/execute.sh"), losing: execute},
		{name: "python", move: program(env, python, examples+"python/transfer.py"),
			losing: execute},
		{name: "psycopg", move: program(env, python, examples+"python/transfer_psycopg.py"),
			losing: commit},
		{name: "SQLAlchemy", move: program(env, python, examples+"python/transfer_sqlalchemy.py"),
			losing: commit},
		{name: "node", move: program(env, "node", examples+"node/transfer.mjs"), losing: execute},
	})
}

// checkExamples: once it succeeds, and then it must roll back: because of the first database, and
// because of the second one, when the first has been debited. Then the answer to one that succeeds
// gets lost, and it must happen all the same, once. What speaks with the sidecars itself also finds
// one of them down, and must roll back. The databases say what became of it, and nothing stays
// prepared.
func checkExamples(t *testing.T, r *rig.Rig, all []example) {
	for _, e := range all {
		t.Run(e.name, func(t *testing.T) {
			resetAccounts(t, r)
			expectTransfer(t, r, e, transfer{"alice", "bob", "30"}, 0, 70, 130)
			expectTransfer(t, r, e, transfer{"alice", "bob", "71"}, 1, 70, 130)
			expectTransfer(t, r, e, transfer{"alice", "nobody", "30"}, 1, 70, 130)
			expectAnyName(t, r, e)
			if e.losing == nil {
				return
			}
			way := e.losing(t, r)
			expectTransfer(t, r, e, transfer{"alice", "bob", "50"}, 0, 20, 180, way.env()...)
			if n := way.calls.Load(); n != 2 {
				t.Errorf("it asked for the commit %d times, want 2", n)
			}
			if e.sessions {
				expectDown(t, r, e)
			}
		})
	}
}

// expectAnyName wants a transfer between accounts whose names need escapes in SQL, JSON and shell.
// It leaves the balances as they were before.
func expectAnyName(t *testing.T, r *rig.Rig, e example) {
	x := transfer{`O'Neil "\n" \c %s`, "山田\u3000太郎\t&", "1"}
	setAccount(t, r.Databases[0], x.from, 2)
	setAccount(t, r.Databases[1], x.to, 2)
	env := []string{"LC_ALL=C.UTF-8"}
	if e.name == "curl and psql" {
		env = append(env, "PGCLIENTENCODING=LATIN1") // as at a database of that encoding
	}
	expectTransfer(t, r, e, x, 0, 1, 3, env...)
	setAccount(t, r.Databases[0], "alice", 70)
	setAccount(t, r.Databases[1], "bob", 130)
}

// expectReport wants the sum of both databases, and a dump of each with the same moment.
func expectReport(t *testing.T, r *rig.Rig) {
	resetAccounts(t, r)
	env := listExampleEnv(t, r)
	if s := run(t, env, buildExample(t, "report")); s.code != 0 ||
		s.text != "together they have 200\n" {
		t.Errorf("exit %d\n%s", s.code, s.text)
	}
	s := run(t, env, gavel, "snapshot", "--strict", "--resource",
		"bank_a=env:BANK_A", "--resource", "bank_b=env:BANK_B", "--", "sh", "-c",
		`test "$GAVEL_SNAPSHOT_BANK_A" && test "$GAVEL_SNAPSHOT_BANK_B" && echo held`)
	if s.code != 0 || s.text != "held\n" {
		t.Errorf("exit %d\n%s", s.code, s.text)
	}
}

// killed ends between the prepare of its work and the commit. It prints how much is prepared then.
const killed = `
import os, sys, gavel, psycopg
a = psycopg.connect(os.environ["BANK_A"], autocommit=True)
look = psycopg.connect(os.environ["BANK_A"])
def die(*_):
    branches = """SELECT count(*) FROM pg_prepared_xacts
        WHERE gid ^@ 'gavel1.' AND database = current_database()"""
    print(look.execute(branches).fetchone()[0], flush=True)
    os._exit(9)
client = gavel.connect(plain_commit=False)
with client.transaction("bank_a", timeout=float(sys.argv[1])) as tx:
    tx.join("bank_a", a).execute("UPDATE acct SET bal = 0")
    gavel._transport.service.TransactionService.commit = die
`

// expectKilled wants the coordinator to roll back what a client has prepared that is gone.
func expectKilled(t *testing.T, r *rig.Rig) {
	resetAccounts(t, r)
	python := languages.Python(t)
	env := listExampleEnv(t, r, "PYTHONPATH="+languages.PythonClient(t, root, python))
	var s said
	testmain.StageExpiry(t, time.Second, func(timeout time.Duration) bool {
		began := time.Now()
		s = run(t, env, python, "-c", killed, fmt.Sprint(timeout.Seconds()))
		// A program that ends sooner has not met its timeout.
		return s.text == "1\n" || time.Since(began) < timeout
	})
	if s.code != 9 || s.text != "1\n" {
		t.Errorf("exit %d, want 9 with one prepared branch\n%s", s.code, s.text)
	}
	if alice, _ := readBalances(t, r); alice != 100 {
		t.Errorf("alice has %d, want 100", alice)
	}
}

// expectDown makes a transfer while nothing listens where a sidecar should: it must ask for the
// rollback.
func expectDown(t *testing.T, r *rig.Rig, e example) {
	t.Helper()
	for _, bank := range []string{"BANK_A", "BANK_B"} {
		way := e.losing(t, r)
		expectTransfer(t, r, e, transfer{"alice", "bob", "20"}, 1, 20, 180,
			append(way.env(), bank+"="+testmain.RefusingAddr(t))...)
		if commits, n := way.calls.Load(), way.rollbacks.Load(); commits != 0 || n != 1 {
			t.Errorf("%s is down: %d commits and %d rollbacks, want 0 and 1", bank, commits, n)
		}
	}
}

// expectTransfer makes a transfer, and compares its exit code, its output and the balances.
func expectTransfer(
	t *testing.T, r *rig.Rig, e example, x transfer, code, alice, bob int, env ...string,
) {
	t.Helper()
	says := map[int]string{0: "moved " + x.String(), 1: "not moved"}[code]
	s := e.move(t, x, env...)
	t.Logf("%s: exit %d\n%s", x, s.code, s.text)
	if s.code != code || !strings.Contains(s.text, says) {
		t.Errorf("%s: exit %d, want %d and %q", x, s.code, code, says)
	}
	if a, b := readBalances(t, r); a != alice || b != bob {
		t.Errorf("%s: balances %d and %d, want %d and %d", x, a, b, alice, bob)
	}
}

// program is an example that is a program, whose arguments are FROM TO AMOUNT.
func program(
	env []string, command ...string,
) func(t *testing.T, x transfer, more ...string) said {
	return func(t *testing.T, x transfer, more ...string) said {
		return run(t, slices.Concat(env, more),
			slices.Concat(command, []string{x.from, x.to, x.amount})...)
	}
}
