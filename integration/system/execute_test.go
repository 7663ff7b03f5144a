//go:build integration || soak

package system

import (
	"encoding/json"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/participant/remote"
	"github.com/gavel-tx/gavel/txn"
)

// startExecutor starts a coordinator that runs the SQL of clients: at bank_a directly, and at
// bank_b through a sidecar. A nil server selects one shared server.
func startExecutor(t *testing.T, server *pghost.Server) (*rig.Rig, *rig.Process) {
	t.Helper()
	r := rig.New(t, rig.Config{Template: true, OneServer: true, Coordinators: 1,
		Schema: []string{rig.Schema(), "ALTER TABLE account ADD CHECK (balance >= 0)"},
		Databases: []rig.DatabaseConfig{{Server: server, Socket: true, Execute: true},
			{Server: server, Socket: true, Execute: true, Sidecar: true}}})
	return r, r.Coordinators[0]
}

// executeJSON asks the coordinator in JSON, and returns the status and what came back.
func executeJSON(t *testing.T, c *rig.Process, body string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+c.HTTP+
		"/gavel.v1.TransactionService/ExecuteTransaction", strings.NewReader(body))
	must(t, err)
	r.Header.Set("Content-Type", "application/json")
	r.Close = true
	return fetch(t, http.DefaultClient, r)
}

const (
	debit30SQL  = "update account set balance = balance - 30 where id = 1 and balance >= 30"
	credit30SQL = "update account set balance = balance + 30 where id = 1"
)

// TestExec: from the command line, over an in-process resource and a participant.
func TestExec(t *testing.T) {
	t.Parallel()
	r, c := startExecutor(t, nil)
	execute := func(args ...string) result {
		return runGavel(t, append([]string{"exec", "--coordinator", c.GRPC}, args...)...)
	}
	transfer := []string{"--expect", "1,1", "--key", "order-1", "bank_a", debit30SQL,
		"bank_b", credit30SQL}
	out := execute(transfer...).wantOK(t, "COMMITTED  ").out
	if wantChanges(t, r, -30, 30); t.Failed() {
		return
	}
	id := regexp.MustCompile(`COMMITTED  (\S+)`).FindStringSubmatch(out)[1]
	execute(transfer...).wantExit(t, 0, id, "already done")
	execute("--key", "order-1", "bank_a", credit30SQL).
		wantExit(t, exitRefused, "a request with another body")
	execute("--expect=1,2", "bank_a", debit30SQL, "bank_b", credit30SQL).
		wantExit(t, exitAborted, "statement 2 on bank_b changed 1 rows, expected 2")
	execute("bank_b", credit30SQL, "bank_a", "update account set balance = -1 where id = 1").
		wantExit(t, exitAborted, "statement 2 on bank_a failed: new row for relation")
	execute("bank_a", "select id, balance from account", "bank_b", "create temp table x (a int)").
		wantExit(t, exitAborted, "keep temporary tables")
	execute("bank_c", "select 1").
		wantExit(t, exitRefused, "at resource bank_c (allowed: bank_a, bank_b)")
	execute("bank_a", "select id, 'x' as name from account", "bank_b",
		"select balance, null as nothing from account where id = 1").wantOK(t, "ID  NAME", "NULL")
	runGavel(t, "tx", "show", "--coordinator", c.GRPC, id).wantOK(t)
	wantChanges(t, r, -30, 30)
	must(t, r.AwaitNothingPrepared(t.Context()))
}

// TestJSON: whatever can POST moves money, or hears why not.
func TestJSON(t *testing.T) {
	t.Parallel()
	r, c := startExecutor(t, nil)

	const body = `{"idempotencyKey": "order-42", "statements": [
		{"resource": "bank_a",
			"sql": "update account set balance = balance - $1 where id = 1 and balance >= $1",
			"args": [{"int64": AMOUNT}], "expectRows": 1},
		{"resource": "bank_b",
			"sql": "update account set balance = balance + $1 where id = 1 returning balance",
			"args": [{"int64": AMOUNT}], "expectRows": 1}]}`
	code, text := executeJSON(t, c, strings.ReplaceAll(body, "AMOUNT", "10"))
	var answer struct {
		Transaction struct{ TransactionID, State string }
		Results     []struct {
			RowsAffected string
			Columns      []string
			Rows         []struct{ Values []map[string]any }
		}
	}
	if err := json.Unmarshal([]byte(text), &answer); err != nil || code != http.StatusOK {
		t.Fatalf("%d %s: %v", code, text, err)
	}
	if len(answer.Results) != 2 || answer.Results[0].RowsAffected != "1" ||
		answer.Results[1].Columns[0] != "balance" || answer.Transaction.TransactionID == "" {
		t.Errorf("%s", text)
	}
	wantChanges(t, r, -10, 10)
	poor := strings.NewReplacer("AMOUNT", "1000000", "order-42", "order-43")
	code, text = executeJSON(t, c, poor.Replace(body))
	if code != http.StatusConflict || !strings.Contains(text, `"code":"aborted"`) ||
		!strings.Contains(text, "statement 1 on bank_a changed 0 rows, expected 1") ||
		!strings.Contains(text, "PARTICIPANT_VOTED_NO") {
		t.Errorf("%d %s", code, text)
	}
	code, text = executeJSON(t, c, `{"statements": [{"resource": "bank_c", "sql": "select 1"}]}`)
	if code != http.StatusForbidden || !strings.Contains(text, "SQL_NOT_ALLOWED") {
		t.Errorf("%d %s", code, text)
	}
}

// dialSidecar reaches a participant.
func dialSidecar(t *testing.T, p *rig.Process) *remote.Client {
	t.Helper()
	c, err := remote.Dial(p.GRPC, remote.WithResource("bank_b"))
	must(t, err)
	closeOnCleanup(t, c)
	return c
}

// runInBranch attaches a branch and runs a statement.
func runInBranch(t *testing.T, c *remote.Client, n txn.Name, sql string) session.Branch {
	t.Helper()
	b, err := c.Attach(t.Context(), session.Attachment{Name: n})
	if err == nil {
		t.Cleanup(b.Close)
		_, err = b.Execute(t.Context(), session.Statement{SQL: sql}, nil)
	}
	must(t, err)
	return b
}

// TestParticipantKilledBeforePrepare: the work is gone, and the transaction is rolled back.
func TestParticipantKilledBeforePrepare(t *testing.T) {
	t.Parallel()
	r, _ := startExecutor(t, nil)
	b := r.Databases[1].Sidecar
	begun, err := r.Conn.Begin(t.Context(), txn.BeginRequest{Resources: []string{"bank_b"}})
	must(t, err)
	must(t, runInBranch(t, dialSidecar(t, b), begun.Branches[0].Name, credit30SQL).Finish())
	must(t, b.Restart(t.Context()))
	got, err := r.Conn.Commit(t.Context(), txn.CommitRequest{ID: begun.ID})
	prepared := countPrepared(t, r.Databases[1])
	if err != nil || got.Outcome != txn.OutcomeRolledBack || prepared != 0 {
		t.Errorf("%+v, %v; %d prepared", got, err, prepared)
	}
	wantChanges(t, r, 0, 0)
}

// TestParticipantKilledAfterPrepare: what it has voted for is committed by its next life.
func TestParticipantKilledAfterPrepare(t *testing.T) {
	t.Parallel()
	r := newRig(t, rig.DatabaseConfig{Name: "bank_b", Execute: true, Sidecar: true})
	b := r.Databases[0].Sidecar
	c, f := dialSidecar(t, b), txn.Fence{Log: 77, Epoch: 1, LSN: 1}
	branch := participant.Branch{Name: txn.Name{Log: f.Log, Seq: 1, Branch: 1}}
	if _, err := c.List(t.Context(), f); err != nil {
		t.Fatal(err)
	}
	runInBranch(t, c, branch.Name, credit30SQL)
	votes, err := c.Prepare(t.Context(), f, []participant.Branch{branch})
	if err != nil || votes[0].Vote != txn.VoteYes {
		t.Fatalf("%+v, %v", votes, err)
	}
	branch.Evidence = votes[0].Evidence
	must(t, b.Restart(t.Context()))
	found, err := dialSidecar(t, b).Commit(t.Context(), f, []participant.Branch{branch})
	if err != nil || found[0].Standing != txn.StandingCommitted {
		t.Fatalf("%+v, %v", found, err)
	}
	wantChanges(t, r, 30)
}

// TestGrantLost: no statement is told committed whose branch the coordinator's role cannot finish.
// When a grant is missing the transaction is rolled back, at the coordinator's own sessions and at
// those of a participant, and the error has the GRANT to run.
func TestGrantLost(t *testing.T) {
	t.Parallel()
	r, c := startExecutor(t, startPrivateServer(t))
	transfer := []string{"exec", "--coordinator", c.GRPC, "--expect", "1,1", "bank_a", creditOneSQL,
		"bank_b", debitOneSQL}
	for n, role := range []string{rig.CoordinatorRole, rig.AppRole} {
		// The sessions of the first round are kept, and used again in the second.
		runGavel(t, transfer...).wantOK(t)
		execSQL(t, r.Databases[0], "REVOKE gavel_owner FROM "+role)
		grant := `GRANT "gavel_owner" TO "` + role + `"`
		runGavel(t, transfer...).wantExit(t, exitAborted, "run: "+grant)
		must(t, r.AwaitNothingPrepared(t.Context()))
		wantChanges(t, r, n+1, -n-1)
		execSQL(t, r.Databases[0], grant)
	}
	runGavel(t, transfer...).wantOK(t)
}
