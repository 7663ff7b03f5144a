//go:build integration || soak

package system

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

type executeRequest = gavelv1.ExecuteTransactionRequest

func newStatement(resource, sql string, args ...any) *gavelv1.TransactionStatement {
	return &gavelv1.TransactionStatement{Resource: resource, Sql: sql, ExpectRows: proto.Int64(1),
		Args: wire.EncodeRows([][]any{args})[0].GetValues()}
}

func newPayment(key string, amount int64) *executeRequest {
	return &executeRequest{Group: true, IdempotencyKey: key,
		Statements: []*gavelv1.TransactionStatement{
			newStatement("bank_b", groupCreditSQL, amount, int64(0)),
			newStatement("bank_a", groupDebitSQL, amount, int64(0))}}
}

func TestOnlyRequestsOfOneClientShareATransaction(t *testing.T) {
	t.Parallel()
	rules := "principals:\n"
	for _, name := range []string{"ann", "bob"} {
		rules += fmt.Sprintf("  %s: {role: client, resources: ['*'], execute: ['*'], token: "+
			"'sha256:%x'}\n", name, sha256.Sum256([]byte("token-of-"+name)))
	}
	access := filepath.Join(t.TempDir(), "access.yaml")
	must(t, os.WriteFile(access, []byte(rules), 0o600))
	_, p := startGroupCoordinator(t, nil, "--access", access)
	conns := map[string]*remote.Client{}
	for _, name := range []string{"ann", "bob"} {
		conns[name] = dialPatiently(t, p, remote.WithToken("token-of-"+name))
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
				req := newPayment(fmt.Sprint(t.Name(), p.PID(), round, "/", i/2), 0)
				req.Statements[0] = newStatement("bank_b", `SELECT pg_backend_pid()`)
				answer, err := conns[name].Execute(t.Context(), req)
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
	t.Parallel()
	r, p := startGroupCoordinator(t, nil)
	conn := dialPatiently(t, p)
	const values = `SELECT $1::int, $2::numeric, $3::bytea, $4::bool, $5::text, $6::float8,
		$7::timestamptz, interval '26 hours', '{1,2}'::int[], 'é', $8::jsonb`
	req := &executeRequest{Statements: []*gavelv1.TransactionStatement{
		newStatement("bank_a", values, int64(7), "1.50", []byte{0, 255}, true, nil, 0.1,
			"2026-01-02 03:04:05+02", `{"a": 1}`),
		newStatement("bank_b", `UPDATE acct SET bal = bal WHERE id = $1`, "3"),
		{Resource: "bank_b", Sql: `SELECT id FROM acct WHERE false`}}}
	alone, err := conn.Execute(t.Context(), req)
	must(t, err)
	req.Group = true
	grouped, err := conn.Execute(t.Context(), req)
	must(t, err)
	for i, want := range alone.GetResults() {
		if got := grouped.GetResults()[i]; !proto.Equal(got, want) {
			t.Errorf("statement %d: %v, want %v", i+1, got, want)
		}
	}
	for says, s := range map[string]*gavelv1.TransactionStatement{
		"2 on bank_b failed: division": newStatement("bank_b", `SELECT 1 / 0`),
		"UPDATE 0, and it must be 1":   newStatement("bank_b", groupCreditSQL, "1", "9"),
		"result is too large": {Resource: "bank_b",
			Sql: `SELECT generate_series(1, 1001)`},
	} {
		req.Statements = []*gavelv1.TransactionStatement{
			newStatement("bank_a", groupDebitSQL, "1", "0"), s}
		_, err := conn.Execute(t.Context(), req)
		ended, ok := errors.AsType[*wire.OutcomeError](err)
		if !ok || ended.Result.Outcome != txn.OutcomeRolledBack || ended.Result.ID.IsZero() ||
			!strings.Contains(ended.Result.Reason, says) {
			t.Errorf("want %q: %v", says, err)
		}
	}
	if b := readBalances(t, r); b[0][0] != groupBalance {
		t.Errorf("balances %v", b)
	}
}

func TestGroupedRequestIsRefusedByName(t *testing.T) {
	t.Parallel()
	r, p := startGroupCoordinator(t, nil)
	conn := dialPatiently(t, p)
	execSQL(t, r.Databases[1], `ALTER TABLE gavel.received RENAME TO gone`)
	serializable, set := newPayment("", 1), newPayment("", 1)
	serializable.Isolation = gavelv1.Isolation_ISOLATION_SERIALIZABLE
	set.Statements[1] = newStatement("bank_a", "SET ROLE NONE")
	for says, req := range map[string]*executeRequest{"isolation: must be": serializable,
		"statements[1].sql": set,
		"gavel init outbox --resource bank_b=env:ADMIN_URL --role gavel --application " +
			"app --apply": newPayment("k", 1)} {
		_, err := conn.Execute(t.Context(), req)
		if txn.ReasonOf(err) == "" || !strings.Contains(err.Error(), says) {
			t.Errorf("want a refusal with %q: %v", says, err)
		}
	}
}

func TestGroupPreparesNothingAtAnotherDatabase(t *testing.T) {
	t.Parallel()
	r := newRig(t, rig.DatabaseConfig{Name: "bank_b"})
	server := r.Databases[0].Server()
	other := testdb.NewDatabase(t, server)
	p := startCoordinator(t, r, "--execute", "bank_b="+server.DSN(other)+"&user=app")
	_, err := dialPatiently(t, p).Execute(t.Context(), &executeRequest{Group: true,
		Statements: []*gavelv1.TransactionStatement{
			newStatement("bank_b", `SELECT pg_current_xact_id()`)}})
	if err == nil || !strings.Contains(err.Error(), "another database") {
		t.Error(err)
	}
	if n := rig.Value[int](t, r.Databases[0], `SELECT count(*) FROM pg_prepared_xacts
		WHERE gid LIKE 'gavel1.%' AND database IN (current_database(), $1)`, other); n > 0 {
		t.Errorf("%d branches stay prepared", n)
	}
}

func TestSessionOfAGroupKeepsNoLock(t *testing.T) {
	t.Parallel()
	req := newPayment("", 0)
	req.Statements[0] = newStatement("bank_b", `SELECT pg_advisory_lock(4711)`)
	r, p := startGroupCoordinator(t, nil)
	_, err := dialPatiently(t, p).Execute(t.Context(), req)
	must(t, err)
	execSQL(t, r.Databases[1],
		`SET lock_timeout = '45s'; SELECT pg_advisory_xact_lock(4711)`)
}

func TestGroupedKeySurvivesTheCoordinator(t *testing.T) {
	t.Parallel()
	r, p := startGroupCoordinator(t, nil)
	key := fmt.Sprint(t.Name(), p.PID())
	args := []string{"exec", "--group", "--coordinator", p.GRPC, "--key", key, "--expect", "1,1",
		"bank_b", "UPDATE acct SET bal = bal + 50 WHERE id = 0",
		"bank_a", "UPDATE acct SET bal = bal - 50 WHERE id = 0"}
	words := strings.Fields(runGavel(t, args...).wantOK(t, "COMMITTED  ").out)
	runGavel(t, "tx", "show", "--coordinator", p.GRPC, words[len(words)-1]).
		wantOK(t, "members  1")
	wantText(t, "/metrics", p.Current().Get(t, "/metrics"), "\ngavel_group_size_sum 1\n")

	must(t, p.Restart(t.Context()))
	p.Current().AwaitResources(t, r.Names()...)
	// Its first statement would fail now.
	runGavel(t, args...).wantExit(t, 0, "already done")
	_, err := dialPatiently(t, p).Execute(t.Context(), newPayment(key, 0))
	if txn.ReasonOf(err) != txn.ReasonKeyReused {
		t.Errorf("other statements: %v", err)
	}
	if b := readBalances(t, r); b[0][0] != 50 || b[1][0] != 150 {
		t.Errorf("balances %v", b)
	}
	// So it is after an operator has rolled one branch back.
	execSQL(t, r.Databases[1], `DELETE FROM gavel.received`)
	runGavel(t, args...).wantExit(t, exitRefused, "committed at bank_a and not at bank_b")
}

// A rollback would say that the first call with the key has not committed.
func TestRepetitionAtADatabaseThatIsDownIsNoRollback(t *testing.T) {
	t.Parallel()
	r, p := startGroupCoordinator(t, []string{"bank_a"})
	req := newPayment(fmt.Sprint(t.Name(), p.PID()), 1)
	_, err := dialPatiently(t, p).Execute(t.Context(), req)
	must(t, err)
	r.Databases[0].Server().Kill()
	defer func() { must(t, r.Databases[0].Server().Restart(t.Context())) }()
	body := fmt.Sprintf(`{"group": true, "idempotencyKey": %q, "statements": [{"resource": "bank_a",
		"sql": "SELECT 1"}]}`, req.GetIdempotencyKey())
	_, text := executeJSON(t, p, body)
	wantText(t, "the response", text, "has changed nothing")
}

func TestGroupedRequestNamesTheCureForADeferrableConstraint(t *testing.T) {
	t.Parallel()
	r, p := startGroupCoordinator(t, nil)
	execSQL(t, r.Databases[0], `CREATE TABLE seat (n int UNIQUE DEFERRABLE)`)
	insert := newStatement("bank_a", `INSERT INTO seat VALUES (1)`)
	_, err := dialPatiently(t, p).Execute(t.Context(),
		&executeRequest{Group: true, Statements: []*gavelv1.TransactionStatement{insert, insert}})
	if err == nil || !strings.Contains(err.Error(), "make it INITIALLY DEFERRED") {
		t.Errorf("got %v, want the cure", err)
	}
}
