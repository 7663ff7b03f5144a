//go:build integration || soak

package groups

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire"
	"github.com/gavel-tx/gavel/txn"
)

type request = gavelv1.ExecuteTransactionRequest

func statement(resource, sql string, args ...any) *gavelv1.TransactionStatement {
	return &gavelv1.TransactionStatement{Resource: resource, Sql: sql, ExpectRows: proto.Int64(1),
		Args: wire.EncodeRows([][]any{args})[0].GetValues()}
}

func payment(key string, amount int64) *request {
	return &request{Group: true, IdempotencyKey: key, Statements: []*gavelv1.TransactionStatement{
		statement("bank_b", credit, amount, int64(0)),
		statement("bank_a", debit, amount, int64(0))}}
}

func TestOnlyRequestsOfOneClientShareATransaction(t *testing.T) {
	rules := "principals:\n"
	for _, name := range []string{"ann", "bob"} {
		rules += fmt.Sprintf("  %s: {role: client, resources: ['*'], execute: ['*'], token: "+
			"'sha256:%x'}\n", name, sha256.Sum256([]byte("token-of-"+name)))
	}
	access := filepath.Join(t.TempDir(), "access.yaml")
	must(t, os.WriteFile(access, []byte(rules), 0o600))
	p := startCoordinator(t, "--access", access)
	conns := map[string]*remote.Client{}
	for _, name := range []string{"ann", "bob"} {
		conns[name] = dial(t, p, remote.WithToken("token-of-"+name))
	}
	var mu sync.Mutex
	// Transactions and sessions, by their clients.
	owners, largest := map[string]string{}, uint32(0)
	for round := 0; largest < 2 && !t.Failed(); round++ {
		var callers sync.WaitGroup
		for i := range 32 {
			name := []string{"ann", "bob"}[i%2]
			callers.Go(func() {
				// Both clients use the same keys.
				r := payment(fmt.Sprint(t.Name(), p.PID(), round, "/", i/2), 0)
				r.Statements[0] = statement("bank_b", `SELECT pg_backend_pid()`)
				answer, err := conns[name].Execute(t.Context(), r)
				id, _ := txn.ParseID(answer.GetTransaction().GetTransactionId())
				d, detailsErr := conns[name].Details(t.Context(), id)
				if err != nil || detailsErr != nil || d.Principal != name {
					t.Errorf("%s: %v, %v, %+v", name, err, detailsErr, d)
					return
				}
				mu.Lock()
				defer mu.Unlock()
				largest = max(largest, d.GroupSize)
				for _, shared := range []string{id.String(), answer.GetResults()[0].String()} {
					if other, ok := owners[shared]; ok && other != name {
						t.Errorf("two clients share %s", shared)
					}
					owners[shared] = name
				}
			})
		}
		callers.Wait()
	}
}

func TestGroupedRequestHasTheAnswersOfASingleOne(t *testing.T) {
	conn := dial(t, startCoordinator(t))
	const values = `SELECT $1::int, $2::numeric, $3::bytea, $4::bool, $5::text, $6::float8,
		$7::timestamptz, interval '26 hours', '{1,2}'::int[], 'é', $8::jsonb`
	r := &request{Statements: []*gavelv1.TransactionStatement{
		statement("bank_a", values, int64(7), "1.50", []byte{0, 255}, true, nil, 0.1,
			"2026-01-02 03:04:05+02", `{"a": 1}`),
		statement("bank_b", `UPDATE acct SET bal = bal WHERE id = $1`, "3"),
		{Resource: "bank_b", Sql: `SELECT id FROM acct WHERE false`}}}
	alone, err := conn.Execute(t.Context(), r)
	must(t, err)
	r.Group = true
	grouped, err := conn.Execute(t.Context(), r)
	must(t, err)
	for i, want := range alone.GetResults() {
		if got := grouped.GetResults()[i]; !proto.Equal(got, want) {
			t.Errorf("statement %d: %v, want %v", i+1, got, want)
		}
	}
	for says, s := range map[string]*gavelv1.TransactionStatement{
		"2 on bank_b failed: division": statement("bank_b", `SELECT 1 / 0`),
		"UPDATE 0, and it must be 1":   statement("bank_b", credit, "1", "9"),
		"result is too large": {Resource: "bank_b",
			Sql: `SELECT generate_series(1, 1001)`},
	} {
		r.Statements = []*gavelv1.TransactionStatement{statement("bank_a", debit, "1", "0"), s}
		_, err := conn.Execute(t.Context(), r)
		ended, ok := errors.AsType[*wire.OutcomeError](err)
		if !ok || ended.Result.Outcome != txn.OutcomeRolledBack || ended.Result.ID.IsZero() ||
			!strings.Contains(ended.Result.Reason, says) {
			t.Errorf("want %q: %v", says, err)
		}
	}
	if b := readBalances(t); b[0][0] != openingBalance {
		t.Errorf("balances %v", b)
	}
}

func TestGroupedRequestIsRefusedByName(t *testing.T) {
	conn := dial(t, startCoordinator(t))
	testdb.Exec(t, servers[1], "postgres", `ALTER TABLE gavel.received RENAME TO gone`)
	defer testdb.Exec(t, servers[1], "postgres", `ALTER TABLE gavel.gone RENAME TO received`)
	serializable, set := payment("", 1), payment("", 1)
	serializable.Isolation = gavelv1.Isolation_ISOLATION_SERIALIZABLE
	set.Statements[1] = statement("bank_a", "SET ROLE NONE")
	for says, r := range map[string]*request{"isolation: must be": serializable,
		"statements[1].sql": set,
		"gavel init outbox --resource bank_b=env:ADMIN_URL --role postgres --application " +
			"postgres --apply": payment("k", 1)} {
		_, err := conn.Execute(t.Context(), r)
		if txn.ReasonOf(err) == "" || !strings.Contains(err.Error(), says) {
			t.Errorf("want a refusal with %q: %v", says, err)
		}
	}
}

func TestGroupPreparesNothingAtAnotherDatabase(t *testing.T) {
	testdb.Exec(t, servers[1], "postgres", `DROP DATABASE IF EXISTS other`,
		`CREATE DATABASE other`)
	p := child.Coordinator(os.Args[0], t.TempDir(), "coordinator", "--data", clitest.Log(t))
	p.AddResource("--resource", "bank_b", servers[1].DSN("postgres"))
	p.AddResource("--execute", "bank_b", servers[1].DSN("other"))
	must(t, p.Start(t.Context()))
	defer p.Kill()
	_, err := dial(t, p).Execute(t.Context(), &request{Group: true,
		Statements: []*gavelv1.TransactionStatement{
			statement("bank_b", `SELECT pg_current_xact_id()`)}})
	if err == nil || !strings.Contains(err.Error(), "another database") {
		t.Error(err)
	}
	if n := scan[int](t, servers[1],
		`SELECT count(*) FROM pg_prepared_xacts WHERE gid LIKE 'gavel1.%'`); n > 0 {
		t.Errorf("%d branches stay prepared", n)
	}
}

func TestSessionOfAGroupKeepsNoLock(t *testing.T) {
	r := payment("", 0)
	r.Statements[0] = statement("bank_b", `SELECT pg_advisory_lock(4711)`)
	_, err := dial(t, startCoordinator(t)).Execute(t.Context(), r)
	must(t, err)
	testdb.Exec(t, servers[1], "postgres",
		`SET lock_timeout = '45s'; SELECT pg_advisory_xact_lock(4711)`)
}

func TestGroupedKeySurvivesTheCoordinator(t *testing.T) {
	p := startCoordinator(t)
	key := fmt.Sprint(t.Name(), p.PID())
	args := []string{"exec", "--group", "--coordinator", p.GRPC, "--key", key, "--expect", "1,1",
		"bank_b", "UPDATE acct SET bal = bal + 50 WHERE id = 0",
		"bank_a", "UPDATE acct SET bal = bal - 50 WHERE id = 0"}
	words := strings.Fields(clitest.Run(t, args...).Want(t, exit.OK, "COMMITTED  ").Out)
	clitest.Run(t, "tx", "show", "--coordinator", p.GRPC, words[len(words)-1]).
		Want(t, exit.OK, "members  1")
	response, err := http.Get("http://" + p.HTTP + "/metrics")
	must(t, err)
	metrics, err := io.ReadAll(response.Body)
	must(t, errors.Join(err, response.Body.Close()))
	http.DefaultClient.CloseIdleConnections()
	if !strings.Contains(string(metrics), "\ngavel_group_size_sum 1\n") {
		t.Error("the metrics have no group")
	}

	p.Kill()
	must(t, p.Launch(t.Context()))
	// Its first statement would fail now.
	clitest.Run(t, args...).Want(t, exit.OK, "already done")
	_, err = dial(t, p).Execute(t.Context(), payment(key, 0))
	if txn.ReasonOf(err) != txn.ReasonKeyReused {
		t.Errorf("other statements: %v", err)
	}
	if b := readBalances(t); b[0][0] != 50 || b[1][0] != 150 {
		t.Errorf("balances %v", b)
	}
	// So it is after an operator has rolled one branch back.
	testdb.Exec(t, servers[1], "postgres", `DELETE FROM gavel.received`)
	clitest.Run(t, args...).Want(t, exit.Refused, "committed at bank_a and not at bank_b")
}

// A rollback would say that the first call with the key has not committed.
func TestRepetitionAtADatabaseThatIsDownIsNoRollback(t *testing.T) {
	p := startCoordinator(t)
	r := payment(fmt.Sprint(t.Name(), p.PID()), 1)
	_, err := dial(t, p).Execute(t.Context(), r)
	must(t, err)
	servers[0].Kill()
	defer func() { must(t, servers[0].Restart(t.Context())) }()
	body := fmt.Sprintf(`{"group": true, "idempotencyKey": %q, "statements": [{"resource": "bank_a",
		"sql": "SELECT 1"}]}`, r.GetIdempotencyKey())
	response, err := http.Post("http://"+p.HTTP+"/gavel.v1.TransactionService/ExecuteTransaction",
		"application/json", strings.NewReader(body))
	must(t, err)
	text, err := io.ReadAll(response.Body)
	must(t, errors.Join(err, response.Body.Close()))
	http.DefaultClient.CloseIdleConnections()
	if !strings.Contains(string(text), "has changed nothing") {
		t.Errorf("a repetition is told %s", text)
	}
}

func TestGroupedRequestNamesTheCureForADeferrableConstraint(t *testing.T) {
	must(t, servers[0].Exec(t.Context(), "postgres", `CREATE TABLE seat (n int UNIQUE DEFERRABLE)`))
	defer func() { must(t, servers[0].Exec(t.Context(), "postgres", `DROP TABLE seat`)) }()
	insert := statement("bank_a", `INSERT INTO seat VALUES (1)`)
	_, err := dial(t, startCoordinator(t)).Execute(t.Context(),
		&request{Group: true, Statements: []*gavelv1.TransactionStatement{insert, insert}})
	if err == nil || !strings.Contains(err.Error(), "make it INITIALLY DEFERRED") {
		t.Errorf("got %v, want the cure", err)
	}
}
