//go:build integration || soak

package guides

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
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
	losing func(t *testing.T) *lossy
	// sessions says that it speaks with the sidecars itself.
	sessions bool
}

// all are the examples, but for seats, which needs nothing and is tested beside its code.
func (w *world) all() []example {
	banks := []string{"BANK_A=" + w.banks[0].dsn, "BANK_B=" + w.banks[1].dsn}
	sdk := append(banks, "GAVEL_ADDR="+w.gavel.GRPC)
	web := append(banks, "GAVEL_URL="+w.url())
	sql := []string{"GAVEL_ADDR=" + w.gavel.GRPC, "PYTHONPATH=" + makeStubs(w.t),
		"BANK_A=" + w.sidecars[0].GRPC, "BANK_B=" + w.sidecars[1].GRPC}
	python, node := languages.Python(w.t), languages.Node(w.t, root)
	client := append(web, "PYTHONPATH="+languages.PythonClient(w.t, root, python))
	withLibraries := languages.PythonEnvironment(w.t, root)
	java := w.java()
	return []example{
		{name: "pgx", move: program(sdk, w.program("pgx"))},
		{name: "sqlc", move: program(sdk, w.program("sqlc"))},
		{name: "services", move: w.services(sdk)},
		{name: "curl and psql", move: program(web, examples+"curl/transfer.sh"),
			losing: w.losingHTTP("CommitTransaction")},
		{name: "curl", move: program(web, examples+"curl/execute.sh"),
			losing: w.losingHTTP("ExecuteTransaction")},
		{name: "python", move: program(web, python, examples+"python/transfer.py"),
			losing: w.losingHTTP("ExecuteTransaction")},
		{name: "psycopg", move: program(client, withLibraries, examples+"python/transfer_psycopg.py"),
			losing: w.losingHTTP("CommitTransaction")},
		{name: "SQLAlchemy", move: program(client, withLibraries, examples+"python/transfer_sqlalchemy.py"),
			losing: w.losingHTTP("CommitTransaction")},
		{name: "pg", move: program(web, "node", node+"/transfer-pg.mjs"),
			losing: w.losingHTTP("CommitTransaction")},
		{name: "JDBC", move: program(java, buildJDBCExample(w.t)...),
			losing: w.losingHTTP("CommitTransaction")},
		{name: "frozen JDBC", move: program(java, "java", languages.QuickJVM, "TransferJdbc"),
			losing: w.losingHTTP("CommitTransaction")},
		{name: "frozen Spring", move: program(java, "java", languages.QuickJVM, "TransferSpring"),
			losing: w.losingHTTP("CommitTransaction")},
		{name: "node", move: program(web, "node", examples+"node/transfer.mjs"),
			losing: w.losingHTTP("ExecuteTransaction")},
		{name: "python over gRPC", move: program(sql, python, examples+"python/transfer_grpc.py"),
			losing: w.losingGRPC, sessions: true},
		{name: "node over gRPC", move: program(sql, "node", node+"/transfer-grpc.mjs"),
			losing: w.losingGRPC, sessions: true},
	}
}

// TestTransfers: once it succeeds, and then it must roll back: because of the first database, and
// because of the second one, when the first has been debited. Then the answer to one that succeeds
// gets lost, and it must happen all the same, once. What speaks with the sidecars itself also finds
// one of them down, and must roll back. The databases say what became of it, and nothing stays
// prepared. What README says about the databases is tried at them as well.
func TestTransfers(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	t.Run("README", w.checkSetUp)
	t.Run("killed client", w.expectKilled)
	t.Run("nested in Spring", w.expectPropagation)
	t.Run("report", w.expectReport)
	for _, e := range w.all() {
		t.Run(e.name, func(t *testing.T) {
			w.fill()
			w.expect(t, e, transfer{"alice", "bob", "30"}, 0, 70, 130)
			w.expect(t, e, transfer{"alice", "bob", "71"}, 1, 70, 130)
			w.expect(t, e, transfer{"alice", "nobody", "30"}, 1, 70, 130)
			w.expectAnyName(t, e)
			if e.losing == nil {
				return
			}
			way := e.losing(t)
			w.expect(t, e, transfer{"alice", "bob", "50"}, 0, 20, 180, way.env()...)
			if n := way.calls.Load(); n != 2 {
				t.Errorf("it asked for the commit %d times, want 2", n)
			}
			if e.sessions {
				w.expectDown(t, e)
			}
		})
	}
}

// expectAnyName wants a transfer between accounts whose names need escapes in SQL, JSON and shell.
// It leaves the balances as they were before.
func (w *world) expectAnyName(t *testing.T, e example) {
	const rename = `UPDATE acct SET id = $1, bal = $2`
	x := transfer{`O'Neil "\n" \c %s`, "山田\u3000太郎\t&", "1"}
	w.banks[0].exec(t, rename, x.from, 2)
	w.banks[1].exec(t, rename, x.to, 2)
	env := []string{"LC_ALL=C.UTF-8"}
	if e.name == "curl and psql" {
		env = append(env, "PGCLIENTENCODING=LATIN1") // as at a database of that encoding
	}
	w.expect(t, e, x, 0, 1, 3, env...)
	w.banks[0].exec(t, rename, "alice", 70)
	w.banks[1].exec(t, rename, "bob", 130)
}

// expectReport wants the sum of both databases, and a dump of each with the same moment.
func (w *world) expectReport(t *testing.T) {
	w.fill()
	must(t, nil, "go", "build", "-C", root, "-o", w.bin, "./examples/report")
	env := []string{"BANK_A=" + w.banks[0].dsn, "BANK_B=" + w.banks[1].dsn,
		"GAVEL_ADDR=" + w.gavel.GRPC}
	if s := run(t, env, w.program("report")); s.code != 0 ||
		s.text != "together they have 200\n" {
		t.Errorf("exit %d\n%s", s.code, s.text)
	}
	s := run(t, env, w.program("gavel"), "snapshot", "--strict", "--resource",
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
    branches = "SELECT count(*) FROM pg_prepared_xacts WHERE gid ^@ 'gavel1.'"
    print(look.execute(branches).fetchone()[0], flush=True)
    os._exit(9)
with gavel.transaction("bank_a", timeout=float(sys.argv[1])) as tx:
    tx.join("bank_a", a).execute("UPDATE acct SET bal = 0")
    gavel._transport.service.TransactionService.commit = die
`

// expectKilled wants the coordinator to roll back what a client has prepared that is gone.
func (w *world) expectKilled(t *testing.T) {
	w.fill()
	python := languages.Python(t)
	env := []string{"GAVEL_URL=" + w.url(), "BANK_A=" + w.banks[0].dsn,
		"PYTHONPATH=" + languages.PythonClient(t, root, python)}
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
	if alice, _ := w.balances(t); alice != 100 {
		t.Errorf("alice has %d, want 100", alice)
	}
}

// expectPropagation wants Spring's transactions to nest as with one database.
func (w *world) expectPropagation(t *testing.T) {
	w.fill()
	env, dir := w.java(), t.TempDir()
	must(t, env, "javac", "-J"+languages.QuickJVM, "-d", dir, "testdata/examples/Propagation.java")
	_, path, _ := strings.Cut(env[1], "=")
	s := run(t, env, "java", languages.QuickJVM, "-cp", dir+string(os.PathListSeparator)+path,
		"Propagation")
	if s.code != 0 || s.text != "" {
		t.Errorf("exit %d\n%s", s.code, s.text)
	}
}

// expectDown makes a transfer while nothing listens where a sidecar should: it must ask for the
// rollback.
func (w *world) expectDown(t *testing.T, e example) {
	t.Helper()
	for _, bank := range []string{"BANK_A", "BANK_B"} {
		way := e.losing(t)
		w.expect(t, e, transfer{"alice", "bob", "20"}, 1, 20, 180,
			append(way.env(), bank+"="+testmain.RefusingAddr(t))...)
		if commits, n := way.calls.Load(), way.rollbacks.Load(); commits != 0 || n != 1 {
			t.Errorf("%s is down: %d commits and %d rollbacks, want 0 and 1", bank, commits, n)
		}
	}
}

// expect makes a transfer, and compares its exit code, its words and the balances behind it.
func (w *world) expect(
	t *testing.T, e example, x transfer, code, alice, bob int, env ...string,
) {
	t.Helper()
	says := map[int]string{0: "moved " + x.String(), 1: "not moved"}[code]
	s := e.move(t, x, env...)
	t.Logf("%s: exit %d\n%s", x, s.code, s.text)
	if s.code != code || !strings.Contains(s.text, says) {
		t.Errorf("%s: exit %d, want %d and %q", x, s.code, code, says)
	}
	if a, b := w.balances(t); a != alice || b != bob {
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

// services starts the three services, and is what their customers do.
func (w *world) services(env []string) func(t *testing.T, x transfer, more ...string) said {
	w.t.Helper()
	env = slices.Concat(env, []string{"LISTEN=127.0.0.1:0"})
	env = append(env, "DEBIT="+startService(w.t, "gRPC", env, w.program("debit")))
	env = append(env, "CREDIT="+startService(w.t, "HTTP", env, w.program("credit")))
	address := startService(w.t, "HTTP", env, w.program("front"))
	// What the answers come to as an exit code.
	codes := map[int]int{http.StatusOK: 0, http.StatusConflict: 1}
	return func(t *testing.T, x transfer, _ ...string) said {
		answer, err := http.PostForm("http://"+address+"/transfer",
			url.Values{"from": {x.from}, "to": {x.to}, "amount": {x.amount}})
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		text, err := io.ReadAll(answer.Body)
		if err != nil {
			t.Fatal(err)
		}
		code, ok := codes[answer.StatusCode]
		if !ok {
			code = 5
		}
		return said{code, string(text)}
	}
}
