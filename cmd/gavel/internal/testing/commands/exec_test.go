package commands_test

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// fakeExecutor answers every transaction in the same way, and remembers what it was asked.
type fakeExecutor struct {
	gavelv1.UnimplementedTransactionServiceServer
	answer *gavelv1.ExecuteTransactionResponse
	err    error
	last   *gavelv1.ExecuteTransactionRequest
}

func (f *fakeExecutor) ExecuteTransaction(
	_ context.Context, r *gavelv1.ExecuteTransactionRequest,
) (*gavelv1.ExecuteTransactionResponse, error) {
	f.last = r
	return f.answer, wire.Status(f.err)
}

func serveExecutor(t *testing.T, f *fakeExecutor) string {
	t.Helper()
	return serveGRPC(t, func(r grpc.ServiceRegistrar) {
		gavelv1.RegisterTransactionServiceServer(r, f)
	})
}

func execID() txn.ID { return txn.NewID(7, 42) }

func committed() *gavelv1.ExecuteTransactionResponse {
	return &gavelv1.ExecuteTransactionResponse{
		Transaction: wire.EncodeResult(txn.Result{ID: execID(), State: txn.StateCommitting,
			Outcome: txn.OutcomeCommitted}),
		PendingResources: []string{"bank_b"},
		Results: []*gavelv1.StatementResult{
			{RowsAffected: 2, Columns: []string{"id", "name\x1b[2J"}, Rows: wire.EncodeRows([][]any{
				{int64(1), "a\x1b[2Jb"}, {nil, []byte{1, 255}}})},
			{RowsAffected: 1},
		},
	}
}

// TestCommitted: the rows, what each statement did, and the transaction.
func TestCommitted(t *testing.T) {
	t.Parallel()
	f := &fakeExecutor{answer: committed()}
	at := serveExecutor(t, f)
	r := clitest.Run(t, "exec", at, "--expect", "2", "--label", "x", "--timeout", "7s", "bank_a",
		"select", "bank_b", "update").Want(t, exit.OK, "ID    NAME\u241b[2J", "NULL  \\x01ff",
		"STATEMENT  RESOURCE  ROWS", "2          bank_b    1", "COMMITTED  "+execID().String(),
		"still to be committed, which happens automatically: bank_b")
	if strings.ContainsRune(r.Out, '\x1b') {
		t.Errorf("the data steers the terminal: %q", r.Out)
	}
	got := f.last
	if got.GetLabel() != "x" || got.GetTimeout().GetSeconds() != 7 ||
		got.GetIdempotencyKey() == "" || len(got.GetStatements()) != 2 ||
		got.GetStatements()[0].GetExpectRows() != 2 ||
		got.GetStatements()[1].ExpectRows != nil ||
		got.GetStatements()[1].GetSql() != "update" {
		t.Errorf("asked %v", got)
	}
	f.answer.Results = nil
	clitest.Run(t, "exec", at, "--key", "k", "bank_a", "x").Want(t, exit.OK,
		"already done by an earlier command")
	if f.last.GetIdempotencyKey() != "k" {
		t.Errorf("asked %v", f.last)
	}
}

// TestJSON is the API's message.
func TestJSON(t *testing.T) {
	t.Parallel()
	r := clitest.Run(t, "exec", serveExecutor(t, &fakeExecutor{answer: committed()}), "-o", "json",
		"bank_a", "x").
		Want(t, exit.OK)
	var m struct {
		Results []struct{ RowsAffected string }
	}
	if err := json.Unmarshal([]byte(r.Out), &m); err != nil || m.Results[0].RowsAffected != "2" {
		t.Errorf("%+v, %v", m, err)
	}
}

func rolledBack(c txn.Cause, reason, state string) error {
	return &wire.OutcomeError{Result: txn.Result{ID: execID(), Outcome: txn.OutcomeRolledBack,
		Cause: c, Reason: reason, SQLState: state}}
}

// TestOutcomes: the exit code tells what became of it, and the text what to do.
func TestOutcomes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err  error
		code exit.Code
		says []string
	}{
		{rolledBack(txn.CauseVotedNo, "statement 1 on bank_a changed 0 rows, expected 1", ""),
			exit.Aborted, []string{"error: statement 1 on bank_a changed 0 rows, expected 1\n",
				"data:  Transaction " + execID().String() +
					" was rolled back: none of its changes " +
					"remain.",
				"Exit code 6.\n", "do:    Correct the statement, or the data"}},
		{rolledBack(txn.CauseVotedNo, "a lock timeout", "55P03"), exit.Aborted,
			[]string{"a lock timeout (SQLSTATE 55P03)\n", "do:    Run the command again"}},
		{rolledBack(txn.CauseVotedNo, "no login (SQLSTATE 28P01) at a", "28P01"), exit.Aborted,
			[]string{"error: no login (SQLSTATE 28P01) at a\n", "server log has the fix"}},
		{rolledBack(txn.CauseExpired, "its client.Timeout", ""), exit.Aborted,
			[]string{"not decided within its --timeout of 30s\n", "a longer --timeout"}},
		{&wire.OutcomeError{Result: txn.Result{ID: execID(), Outcome: txn.OutcomeHeuristicMixed,
			Reason: "bank_b: rolled back by hand"}}, exit.Failure,
			[]string{"error: bank_b: rolled back by hand\n", "may disagree about transaction " +
				execID().String() + ". Exit code 1.\n", "gavel tx show " + execID().String()}},
		{txn.Refusef(txn.ReasonNotAllowed, "statements[0].resource", "not here"), exit.Refused,
			[]string{"error: not here\n", "Nothing was changed. Exit code 4.", "--execute NAME"}},
		{txn.Refusef(txn.ReasonKeyReused, "idempotency_key", "used"), exit.Refused,
			[]string{"error: --key: used\n", "another --key"}},
		{txn.Refusef(txn.ReasonInvalid, "label", "too long"), exit.Usage,
			[]string{"error: --label: too long\n", "Correct --label."}},
	} {
		at := serveExecutor(t, &fakeExecutor{err: c.err})
		clitest.Run(t, "exec", at, "bank_a", "x").Want(t, c.code, c.says...)
	}
	dead := testmain.RefusingAddr(t)
	clitest.Run(t, "exec", "--coordinator="+dead, "--timeout", "50ms", "bank_a", "x").
		Want(t, exit.Unreachable, dead+" does not answer")
}

// TestExecUsage: statements are pairs.
func TestExecUsage(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{
		{}, {"bank_a"}, {"bank_a", " "}, {"bank_a", "x", "bank_b"}, {"bank a", "x"},
		{"--expect", "1,1", "bank_a", "x"}, {"--timeout", "-1s", "bank_a", "x"},
		{"--expect", "one", "bank_a", "x"},
	} {
		clitest.Run(t, append([]string{"exec"}, args...)...).Want(t, exit.Usage)
	}
}

// TestTextOfAnotherEncodingIsRefused: nothing is sent, so the outcome is not unknown.
func TestTextOfAnotherEncodingIsRefused(t *testing.T) {
	t.Parallel()
	at := serveExecutor(t, &fakeExecutor{answer: committed()})
	for _, line := range [][]string{{"bank_a", "select '\xe9'"},
		{"--key", "\xe9", "bank_a", "select"}, {"--label", "\xe9", "bank_a", "select"}} {
		clitest.Run(t, append([]string{"exec", at}, line...)...).Want(t, exit.Usage, "UTF-8")
	}
}
