package commands_test

import (
	"context"
	"encoding/json"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// fakeAdmin is a coordinator with a fixed set of transactions.
type fakeAdmin struct {
	server.Coordinator
	all  []txn.Result
	err  error
	last txn.ListRequest
	// forgotten is the last transaction that was closed.
	forgotten txn.ForgetRequest
	// retried is the last transaction that was tried again, and before is how it stood then.
	retried txn.ID
	before  txn.Result
	// orders are what was resolved, and left is how many dry runs show an order as waiting.
	orders []txn.ResolveRequest
	left   int
	// rolledBack is why the last transaction was rolled back.
	rolledBack string
	// loses: the answer to the next act is lost.
	loses bool
	// unseen is the error of Details.
	unseen error
}

// answer is the error of an act.
func (f *fakeAdmin) answer() error {
	if f.loses {
		f.loses = false
		return txn.ErrUnknown
	}
	return f.err
}

func (f *fakeAdmin) Resolve(_ context.Context, r txn.ResolveRequest) (txn.Resolution, error) {
	ordered := len(f.orders) > 0
	if r.DryRun && ordered && f.left == 0 {
		return txn.Resolution{}, txn.Refusef(txn.ReasonNotResolvable, "", "nothing is left")
	}
	if f.left--; !r.DryRun {
		f.orders = append(f.orders, r)
	}
	return txn.Resolution{ETag: "e1", Actions: []txn.ResolveAction{{Branch: 2, Resource: "bank_b",
		Name: txn.NameOf(r.ID, 2), Commit: r.Commit, Found: "it does not answer",
		Contradicts: "the log holds its commit", Ordered: r.DryRun && ordered,
		Statement: "ROLLBACK PREPARED 'x'", Effect: "its changes are lost"}}}, f.answer()
}

func (f *fakeAdmin) Retry(_ context.Context, id txn.ID) (txn.Result, error) {
	f.retried = id
	return f.before, f.answer()
}

func (f *fakeAdmin) Rollback(_ context.Context, id txn.ID, reason string) (txn.Result, error) {
	f.rolledBack = reason
	return txn.Result{ID: id, State: txn.StateRolledBack, Outcome: txn.OutcomeRolledBack},
		f.answer()
}

func (f *fakeAdmin) Forget(_ context.Context, r txn.ForgetRequest) (txn.Result, error) {
	f.forgotten = r
	return txn.Result{ID: r.ID, State: txn.StateClosed, Outcome: txn.OutcomeHeuristicMixed,
		Closing: txn.Closing{Principal: "ann", Reason: r.Reason}}, f.answer()
}

func (f *fakeAdmin) Outcome(_ context.Context, id txn.ID) (txn.Result, error) {
	for _, r := range f.all {
		if r.ID == id {
			return r, nil
		}
	}
	if f.err != nil {
		return txn.Result{}, f.err
	}
	return txn.Result{}, txn.Refusef(txn.ReasonNotFound, "", "no transaction %s", id)
}

// Details has a session that waits for each branch that is prepared.
func (f *fakeAdmin) Details(ctx context.Context, id txn.ID) (txn.Details, error) {
	if f.unseen != nil {
		return txn.Details{}, f.unseen
	}
	r, err := f.Outcome(ctx, id)
	d := txn.Details{Result: r}
	for _, b := range r.Branches {
		if b.State == txn.BranchPrepared {
			d.Waiting = append(d.Waiting, txn.Waiting{Resource: b.Resource, Total: 2,
				Sessions: []txn.WaitingSession{{Session: "pid 4711", User: "app",
					Application: "shop", Since: 3 * time.Second,
					Statement: "UPDATE acct\n  SET bal = \x1b[31m 7"}}})
		}
	}
	return d, err
}

// Watch sends everything at once, and ends.
func (f *fakeAdmin) Watch(
	_ context.Context, r txn.ListRequest, token string,
) iter.Seq2[txn.Events, error] {
	f.last = r
	return func(yield func(txn.Events, error) bool) {
		_ = yield(txn.Events{Transactions: f.all, Lost: 7, Restarted: token != "", Token: "2.5"},
			nil) && yield(txn.Events{}, txn.Refusef(txn.ReasonInvalid, "", "that was all"))
	}
}

func (f *fakeAdmin) List(_ context.Context, r txn.ListRequest) ([]txn.Result, error) {
	f.last = r
	return f.all[:min(len(f.all), r.Limit)], f.err
}

const fakeLog txn.LogID = 7

func id(seq txn.Seq) txn.ID { return txn.NewID(fakeLog, seq) }

// branch is one at bank_a or bank_b.
func branch(seq txn.Seq, no txn.BranchNo, state txn.BranchState, last string) txn.BranchStatus {
	return txn.BranchStatus{Branch: no, Resource: []string{"bank_a", "bank_b"}[no-1],
		Name: txn.NameOf(id(seq), no), State: state, LastError: last, Attempts: len(last)}
}

// transactions has one of each kind.
func transactions() []txn.Result {
	return []txn.Result{
		{ID: id(1), State: txn.StateActive, Label: "import", Age: 1500 * time.Millisecond,
			Branches: []txn.BranchStatus{branch(1, 1, txn.BranchEnlisted, "")}},
		{ID: id(2), State: txn.StateCommitting, Outcome: txn.OutcomeCommitted, Label: "transfer",
			Plan: txn.PlanClassic, Age: 192 * time.Second, Branches: []txn.BranchStatus{
				branch(2, 1, txn.BranchCommitted, ""),
				branch(2, 2, txn.BranchPrepared, "connection refused")}},
		{ID: id(3), State: txn.StateHeuristic, Outcome: txn.OutcomeHeuristicMixed,
			Reason: "bank_b was rolled back by hand", Branches: []txn.BranchStatus{
				branch(3, 1, txn.BranchCommitted, ""),
				branch(3, 2, txn.BranchHeuristicRollback, "")}},
		{ID: id(4), State: txn.StateRolledBack, Outcome: txn.OutcomeRolledBack,
			Cause: txn.CauseVotedNo, Resource: "bank_a", SQLState: "40001"},
		{ID: id(5), State: txn.StateCommitted, Outcome: txn.OutcomeCommitted},
		{ID: id(6), State: txn.StatePreparing}, {ID: id(7), State: txn.StateDeciding},
		{ID: id(8), Outcome: txn.OutcomeForgotten},
		{ID: id(9), State: txn.StateCommitting, Outcome: txn.OutcomeCommitted,
			Branches: []txn.BranchStatus{branch(9, 1, txn.BranchPrepared, "")}},
		{ID: id(10), State: txn.StateRolledBack, Outcome: txn.OutcomeRolledBack,
			Cause: "SOMETHING_NEW", Reason: "for a reason of the future",
			Branches: []txn.BranchStatus{branch(10, 1, txn.BranchRolledBack, "")}},
		{ID: id(12), State: txn.StateCommitting, Outcome: txn.OutcomeCommitted,
			Branches: []txn.BranchStatus{branch(12, 1, txn.BranchPrepared, "connection refused"),
				blockedBranch(12, txn.BranchPrepared)}},
		{ID: id(13), State: txn.StateRolledBack, Outcome: txn.OutcomeRolledBack,
			Cause: txn.CauseExpired, Reason: "its time was up",
			Branches: []txn.BranchStatus{blockedBranch(13, txn.BranchRolledBack)}},
		{ID: id(14), State: txn.StateHeuristic, Outcome: txn.OutcomeHeuristicHazard,
			Branches: []txn.BranchStatus{branch(14, 1, txn.BranchHeuristicHazard, "it is gone"),
				branch(14, 2, txn.BranchPrepared, "")}},
		{ID: id(15), State: txn.StateClosed, Outcome: txn.OutcomeHeuristicMixed,
			Reason: "bank_b was rolled back", Closing: txn.Closing{Principal: "ann@db1",
				Reason: "repeated the credit", Wall: 1e18}},
	}
}

// blockedBranch waits for an operator.
func blockedBranch(seq txn.Seq, state txn.BranchState) txn.BranchStatus {
	b := branch(seq, 2, state, "run: GRANT x TO y;")
	b.NeedsOperator = true
	return b
}

// TestList: a line for each, with what it waits for.
func TestList(t *testing.T) {
	t.Parallel()
	f := &fakeAdmin{all: transactions()}
	at := serveFake(t, f)
	r := clitest.Run(t, "tx", "ls", at, "--state", "committing,ACTIVE", "--older-than", "1s").
		Want(t, exit.OK, "ID", "WAITING FOR", id(1).String(), "import", "1.5s", "bank_a…",
			"the client", "3m12s", "bank_a✓ bank_b…", "bank_b: connection refused (attempt 18)",
			"an operator: bank_b was rolled back by hand", "bank_b!", "votes", "the log",
			"bank_a… bank_b!", "bank_b: run: GRANT x TO y;\n", "  bank_a✗  ")
	if n := strings.Count(r.Out, "\n"); n != 1+len(f.all) {
		t.Errorf("%d lines", n)
	}
	want := []txn.State{txn.StateCommitting, txn.StateActive}
	if f.last.OlderThan != time.Second || len(f.last.States) != 2 || f.last.States[0] != want[0] ||
		f.last.States[1] != want[1] || f.last.Limit != txn.DefaultListLimit {
		t.Errorf("asked for %+v", f.last)
	}
	clitest.Run(t, "tx", "ls", at, "--limit", "2").Want(t, exit.OK, "the first 2")
	clitest.Run(t, "tx", "ls", serveFake(t, &fakeAdmin{})).Want(t, exit.OK, "no transaction runs")
	clitest.Run(t, "tx", "ls", "--state", "COMMITTING", serveFake(t, &fakeAdmin{})).
		Want(t, exit.OK, "leave out --state to list all")
	clitest.Run(t, "tx", "ls", at, "--finished", "--resource", "bank_a", "--label", "trans").
		Want(t, exit.OK, "TOOK", "WHY", "remembers no more of them")
	if !f.last.Finished || f.last.Resource != "bank_a" || f.last.Label != "trans" {
		t.Errorf("asked for %+v", f.last)
	}
	clitest.Run(t, "tx", "ls", "--finished", serveFake(t, &fakeAdmin{})).
		Want(t, exit.OK, "has ended since")
	clitest.Run(t, "tx", "ls", "--label", "x", "--older-than", "1s", serveFake(t, &fakeAdmin{})).
		Want(t, exit.OK, "leave out --older-than and --label")
}

// TestTail: a line for each, with what is missing before it.
func TestTail(t *testing.T) {
	t.Parallel()
	f := &fakeAdmin{all: transactions()}
	at := serveFake(t, f)
	r := clitest.Run(t, "tx", "tail", at, "--state", "COMMITTED", "--after", "1.2").
		Want(t, exit.Usage, "started again", "7 events are missing", "that was all",
			"COMMITTING     3m12s  transfer  bank_a✓ bank_b…  bank_b: connection refused")
	if n := strings.Count(r.Out, "\n"); n != len(f.all) || f.last.States[0] != txn.StateCommitted {
		t.Errorf("%d lines of %+v", n, f.last)
	}
	clitest.Run(t, "tx", "tail", at, "-o", "json").Want(t, exit.Usage, `"resumeToken": "2.5"`)
}

// TestListJSON is the API's message.
func TestListJSON(t *testing.T) {
	t.Parallel()
	at := serveFake(t, &fakeAdmin{all: transactions()})
	r := clitest.Run(t, "tx", "ls", at, "-o", "json", "--limit", "3").Want(t, exit.OK)
	var m struct {
		Transactions []struct {
			TransactionID string `json:"transactionId"`
			State         string
			Branches      []struct{ Resource, State, LastError, PreparedName string }
		}
		NextPageToken string
	}
	if err := json.Unmarshal([]byte(r.Out), &m); err != nil {
		t.Fatal(err)
	}
	second := m.Transactions[1]
	if len(m.Transactions) != 3 || second.TransactionID != id(2).String() ||
		second.State != "TRANSACTION_STATE_COMMITTING" ||
		second.Branches[1].LastError != "connection refused" || m.NextPageToken != id(3).String() {
		t.Errorf("%+v", m)
	}
}

// TestShow: the page says why and what to do, and the code says the outcome.
func TestShow(t *testing.T) {
	t.Parallel()
	at := serveFake(t, &fakeAdmin{all: transactions()})
	for seq, c := range map[txn.Seq]struct {
		code exit.Code
		said []string
	}{
		1: {exit.Unknown, []string{"ACTIVE", "why   waiting for the client\n",
			"The transaction is undecided"}},
		2: {exit.OK, []string{"transfer  " + id(2).String(), "COMMITTING", "CLASSIC", "3m12s",
			txn.NameOf(id(2), 2).String(), "bank_b: connection refused (attempt 18)",
			"The decision is durable", "keep their locks", "Start the resource if it is down",
			"2 sessions wait for its rows at bank_b.\n",
			"bank_b    pid 4711  app (shop)  3s     UPDATE acct SET bal = ␛[31m 7\n",
			"and 1 session more"}},
		3: {exit.Failure, []string{"HEURISTIC_MIXED", "why   bank_b was rolled back by hand",
			"data  changes are committed at bank_a\n      changes are missing at bank_b\n",
			"Repair the data by hand", "gavel tx forget " + id(3).String() + " --reason TEXT"}},
		4: {exit.Aborted, []string{"bank_a: ", "(SQLSTATE 40001)",
			"none of the transaction's changes remain", "Run the whole transaction again"}},
		5: {exit.OK, []string{"COMMITTED"}},
		6: {exit.Unknown, []string{"votes"}},
		7: {exit.Unknown, []string{"the log"}},
		8: {exit.Failure, []string{"OUTCOME_FORGOTTEN", "retention"}},
		9: {exit.OK, []string{"why   waiting for bank_a\n"}},
		10: {exit.Aborted, []string{"for a reason of the future",
			"none of the transaction's changes remain"}},
		11: {exit.Failure, []string{"no transaction " + id(11).String()}},
		12: {exit.OK, []string{"why   bank_a: connection refused (attempt 18)\n",
			"      bank_b: run: GRANT x TO y;\n", "will be committed",
			"do    Do what the lines above say"}},
		13: {exit.Aborted, []string{"why   its time was up\n", "      bank_b: run: GRANT x TO y;\n",
			"The branches at bank_b stay prepared", "Do what the lines above say",
			"Run the whole transaction again"}},
		14: {exit.Failure, []string{"why   bank_a: it is gone\n",
			"changes may or may not be committed at bank_a\n",
			"may still be prepared, and keep its locks, at bank_b\n",
			"If " + txn.NameOf(id(14), 2).String() + " is still prepared at bank_b"}},
		15: {exit.Failure, []string{"state    CLOSED\n", "why   bank_b was rolled back\n",
			"      closed by ann@db1 on 2001-09-09 01:46 UTC: repeated the credit\n",
			"do    Nothing"}},
	} {
		clitest.Run(t, "tx", "show", at, id(seq).String()).Want(t, c.code, c.said...)
	}
	r := clitest.Run(t, "tx", "show", at, id(4).String(), "-o", "json").Want(t, exit.Aborted)
	var m struct {
		Transaction struct{ Outcome, Cause, Sqlstate string }
	}
	if err := json.Unmarshal([]byte(r.Out), &m); err != nil || m.Transaction.Sqlstate != "40001" ||
		m.Transaction.Outcome != "OUTCOME_ROLLED_BACK" {
		t.Errorf("%+v, %v", m, err)
	}
}

// TestForget: the coordinator is told who and why, and the answer repeats it.
func TestForget(t *testing.T) {
	t.Parallel()
	f := &fakeAdmin{}
	at := serveFake(t, f)
	args := []string{"tx", "forget", at, id(3).String(), "--reason", "repaired"}
	clitest.Run(t, args...).Want(t, exit.OK, id(3).String()+" is closed: HEURISTIC_MIXED",
		"closed by ann", ": repaired\n")
	if f.forgotten.ID != id(3) || f.forgotten.Reason != "repaired" || f.forgotten.Principal == "" {
		t.Errorf("asked for %+v", f.forgotten)
	}
	clitest.Run(t, append(args, "-o", "json")...).Want(t, exit.OK, `"TRANSACTION_STATE_CLOSED"`,
		`"principal"`)
	f.err = txn.Refusef(txn.ReasonNotClosable, "", "bank_b has not finished branch 2")
	clitest.Run(t, args...).Want(t, exit.Refused, "bank_b has not finished branch 2")
	clitest.Run(t, "tx", "forget", id(3).String()).Want(t, exit.Usage, "--reason TEXT")
	clitest.Run(t, "tx", "forget", "7", "--reason", "x").Want(t, exit.Usage)
	clitest.Run(t, "tx", "forget", id(3).String(), "--reason", "x", "--coordinator",
		testmain.RefusingAddr(t)).Want(t, exit.Unreachable, "if it is stopped, start it")
}

// TestRetryShowsTheTransactionAfterTheAttempt: the answer of the coordinator is from before it.
func TestRetryShowsTheTransactionAfterTheAttempt(t *testing.T) {
	t.Parallel()
	after := transactions()[1]
	after.State, after.Branches = txn.StateCommitted, []txn.BranchStatus{
		branch(2, 1, txn.BranchCommitted, ""), branch(2, 2, txn.BranchCommitted, "")}
	f := &fakeAdmin{all: []txn.Result{after}, before: transactions()[1]}
	at := serveFake(t, f)
	clitest.Run(t, "tx", "retry", at, id(2).String()).Want(t, exit.OK, "state    COMMITTED\n")
	if f.retried != id(2) {
		t.Errorf("asked to retry %s", f.retried)
	}
	// A branch that is never tried again is shown as it stands.
	f.all[0] = f.before
	clitest.WantAtTimeout(t, []string{"tx", "retry", at, id(2).String(), "--timeout"}, exit.OK,
		"bank_b: connection refused")
	f.err = txn.Refusef(txn.ReasonNotFound, "", "it was never begun")
	clitest.Run(t, "tx", "retry", at, id(2).String()).Want(t, exit.Failure, "it was never begun")
	clitest.Run(t, "tx", "retry", "7").Want(t, exit.Usage)
}

// TestRetryThatWorkedIsNotCalledNoChange: the question that follows it is not answered, or refused.
func TestRetryThatWorkedIsNotCalledNoChange(t *testing.T) {
	t.Parallel()
	for code, err := range map[exit.Code]error{exit.Unreachable: txn.ErrUnknown,
		exit.Failure: txn.Refusef(txn.ReasonForgotten, "", "it is forgotten")} {
		at := serveFake(t, &fakeAdmin{before: txn.Result{ID: id(2)}, unseen: err})
		r := clitest.WantAtTimeout(t, []string{"tx", "retry", at, id(2).String(), "--timeout"},
			code,
			"data:  The coordinator has accepted the retry", "gavel tx show "+id(2).String())
		if strings.Contains(r.Err, "if it is stopped") {
			t.Errorf("it asks for a coordinator to write: %s", r.Err)
		}
	}
}

// TestResolveTakesTwoSteps: the dry run prints the command that does it, and that one waits until
// the resource has answered.
func TestResolveTakesTwoSteps(t *testing.T) {
	t.Parallel()
	f := &fakeAdmin{}
	at := serveFake(t, f)
	args := []string{"tx", "resolve", at, id(2).String(), "--abort"}
	command := " --abort --etag e1 --contradict-log --reason TEXT " +
		strings.Replace(at, "=", " ", 1) + "\n"
	clitest.Run(t, append(args, "--dry-run")...).Want(t, exit.OK, "bank_b, branch 2\n",
		"ROLLBACK PREPARED 'x'", "CONTRADICTS THE LOG: the log holds its commit",
		"Nothing was changed", "gavel tx resolve "+id(2).String()+command)
	clitest.Run(t, args...).Want(t, exit.Usage, "--dry-run first")
	if len(f.orders) != 0 {
		t.Fatalf("ordered %+v", f.orders)
	}
	args = append(args, "--etag", "e1", "--contradict-log", "--reason", "lost")
	f.left = 3
	clitest.Run(t, args...).Want(t, exit.OK, "done: each branch has ended.")
	if len(f.orders) != 1 || f.orders[0].ETag != "e1" || !f.orders[0].ContradictLog ||
		f.orders[0].Commit || f.orders[0].Reason != "lost" || f.orders[0].Principal == "" {
		t.Errorf("ordered %+v", f.orders)
	}
	f.left = 1 << 30
	clitest.WantAtTimeout(t, append(args, "--timeout"), exit.OK,
		"The order is in the log", "gavel tx forget "+id(2).String())
	clitest.WantAtTimeout(t, append(args, "-o", "json", "--timeout"), exit.OK,
		`"BRANCH_END_ROLLED_BACK"`)
	f.err = txn.Refusef(txn.ReasonETag, "etag", "it has changed")
	clitest.Run(t, args...).Want(t, exit.Refused, "it has changed")
	for _, wrong := range [][]string{{"7", "--abort"}, {id(2).String()},
		{id(2).String(), "--abort", "--commit"}, {id(2).String(), "--abort", "--branch", "65"}} {
		clitest.Run(t, append([]string{"tx", "resolve", "--dry-run"}, wrong...)...).
			Want(t, exit.Usage)
	}
}

// TestRollback: the client is told why, and by whom.
func TestRollback(t *testing.T) {
	t.Parallel()
	f := &fakeAdmin{}
	args := []string{"tx", "rollback", serveFake(t, f), id(1).String(), "--reason", "it hangs"}
	clitest.Run(t, args...).Want(t, exit.OK, id(1).String()+": ROLLED_BACK")
	if !strings.HasPrefix(f.rolledBack, "it hangs (") {
		t.Errorf("the client receives %q", f.rolledBack)
	}
	clitest.Run(t, append(args, "-o", "json")...).Want(t, exit.OK, `"OUTCOME_ROLLED_BACK"`)
	f.err = txn.Refusef(txn.ReasonAlreadyDecided, "", "it is committed")
	clitest.Run(t, args...).Want(t, exit.Refused, "it is committed")
	clitest.Run(t, args[:4]...).Want(t, exit.Usage, "--reason TEXT")
}

// TestRefused: what the coordinator refuses keeps its reason's code.
func TestRefused(t *testing.T) {
	t.Parallel()
	for reason, code := range map[txn.Reason]exit.Code{txn.ReasonForeign: exit.Refused,
		txn.ReasonForgotten: exit.Failure, txn.ReasonRegression: exit.Refused} {
		at := serveFake(t, &fakeAdmin{err: txn.Refusef(reason, "", "so it is")})
		clitest.Run(t, "tx", "show", at, id(1).String()).Want(t, code, "so it is")
	}
}

// TestLostAnswerIsNotCalledNoChange: the refusal of a later attempt says nothing about the first.
func TestLostAnswerIsNotCalledNoChange(t *testing.T) {
	t.Parallel()
	const open, none = "data:  The request may have taken effect", "data:  Nothing was changed."
	for command, want := range map[string]string{"forget": open, "retry": open, "rollback": open,
		"resolve --abort --etag e1": open, "resolve --abort --dry-run": none} {
		at := serveFake(t, &fakeAdmin{loses: true, err: txn.Refusef(txn.ReasonETag, "",
			"so it is")})
		args := strings.Fields("tx " + command + " --reason why --timeout 1m")
		args = append(args, at, id(1).String())
		clitest.Run(t, args...).Want(t, exit.Refused, "so it is", want)
		clitest.Run(t, args...).Want(t, exit.Refused, "so it is", none)
	}
}

// TestUnreachable is a code of its own, and names the address.
func TestUnreachable(t *testing.T) {
	t.Parallel()
	dead := testmain.RefusingAddr(t)
	for _, args := range [][]string{{"tx", "ls"}, {"tx", "show", id(1).String()}} {
		args = append(args, "--coordinator", dead, "--timeout", "50ms")
		clitest.Run(t, args...).Want(t, exit.Unreachable, dead, "Check the address")
	}
	clitest.Run(t, "tx", "ls", "--coordinator", clitest.NonLoopbackAddr(t)).
		Want(t, exit.Refused, "plaintext")
}

// TestTxUsage: nothing is asked with a wrong question.
func TestTxUsage(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{"show"}, {"show", "7"}, {"show", "a", "b"}, {"ls", "x"},
		{"ls", "--limit", "0"}, {"ls", "--limit", "1001"}, {"ls", "--older-than", "-1s"},
		{"ls", "-o", "yaml"},
		{"ls", "--coordinator", testmain.RefusingAddr(t), "--tls-cert", "/nope",
			"--tls-key", "/nope", "--state", "DONE"}} {
		clitest.Run(t, append([]string{"tx"}, args...)...).Want(t, exit.Usage)
	}
	clitest.Run(t, "tx", "ls", "--state", "comitting").Want(t, exit.Usage,
		`Did you mean "COMMITTING"?`)
}
