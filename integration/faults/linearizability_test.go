//go:build integration || soak

package faults_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// A transaction, to its clients, is a register that is written once:
//
//	ACTIVE ──commit──▶ COMMITTED        only while somebody asks for the commit
//	   └─────────────▶ ROLLED_BACK      at any time, by a No, a deadline, a crash
//
// The history of a storm is checked against it, transaction by transaction: there must be an order
// of all operations, each between its beginning and its end, in which every answer was true.

// callKind is an operation of a client.
type callKind uint8

const (
	commitCall callKind = iota
	outcomeCall
)

// register is what a transaction is, and what an answer says of it. unanswered is an answer only:
// nobody knows whether the operation had an effect.
type register uint8

const (
	active register = iota
	committed
	rolledBack
	unanswered
)

// operation is what an operation was about.
type operation struct {
	id   txn.ID
	kind callKind
}

// newRegisterModel is the register, for porcupine.
func newRegisterModel() porcupine.Model {
	m := porcupine.NondeterministicModel{
		Partition: byTransaction,
		Init:      func() []any { return []any{active} },
		Step: func(state, input, output any) []any {
			var next []any
			kind := input.(operation).kind
			for _, s := range listNextStates(state.(register), kind, output.(register)) {
				next = append(next, s)
			}
			return next
		},
		DescribeOperation: func(input, output any) string {
			return fmt.Sprintf("%v: %v", input, output)
		},
	}
	return m.ToModel()
}

// listNextStates returns the possible states after an operation with this answer. A rollback needs
// no request, so it may have happened just before the operation.
func listNextStates(s register, kind callKind, answer register) []register {
	switch {
	case answer == unanswered && kind == commitCall && s == active:
		return []register{active, committed, rolledBack}
	case answer == unanswered, answer == s:
		return []register{s}
	case s == active && answer == rolledBack:
		return []register{rolledBack}
	case s == active && answer == committed && kind == commitCall:
		return []register{committed}
	}
	return nil
}

// byTransaction splits a history: transactions know nothing of each other.
func byTransaction(history []porcupine.Operation) [][]porcupine.Operation {
	parts := map[txn.ID][]porcupine.Operation{}
	for _, o := range history {
		id := o.Input.(operation).id
		parts[id] = append(parts[id], o)
	}
	var all [][]porcupine.Operation
	for _, p := range parts {
		all = append(all, p)
	}
	return all
}

// never is when an operation without an answer ends.
const never = math.MaxInt64

// listCommitOperations returns the client's requests. A request without an answer may take effect
// at any later time. A transfer without a request can only roll back.
func listCommitOperations(transfers []rig.Transfer) (history []porcupine.Operation) {
	for _, t := range transfers {
		if t.ID.IsZero() || t.Requested == 0 {
			continue
		}
		o := porcupine.Operation{Input: operation{t.ID, commitCall}, Call: int64(t.Requested),
			Output: unanswered, Return: never}
		switch t.Answer {
		case rig.Committed:
			o.Output, o.Return = committed, int64(t.Answered)
		case rig.RolledBack:
			o.Output, o.Return = rolledBack, int64(t.Answered)
		}
		history = append(history, o)
	}
	return history
}

// startOutcomeReads polls the outcomes of the newest transfers, which are being decided.
func (s *scenario) startOutcomeReads() (stop func() []porcupine.Operation) {
	const maxReads, newest, interval = 5000, 12, 3 * time.Millisecond
	var reads []porcupine.Operation
	random := rand.New(rand.NewPCG(s.random.Uint64(), 0))
	load := rig.Repeat(s.ctx, 1, func(int64) error {
		pause.For(s.ctx, interval)
		all := s.Ledger.Transfers()
		id := pickOne(random, all[max(0, len(all)-newest):]).ID
		if id.IsZero() || len(reads) == maxReads {
			return nil
		}
		call := rig.Now()
		result, err := s.Conn.Outcome(s.ctx, id)
		if answer, isKnown := registerOf(result); err == nil && isKnown {
			reads = append(reads, porcupine.Operation{ClientId: 1, Call: int64(call),
				Input: operation{id, outcomeCall}, Output: answer, Return: int64(rig.Now())})
		}
		if err != nil && !errors.Is(err, txn.ErrUnknown) && s.ctx.Err() == nil {
			s.t.Errorf("outcome of %s: %v", id, err)
		}
		return err
	})
	s.t.Cleanup(load.Stop)
	return func() []porcupine.Operation {
		if load.Stop(); len(reads) == 0 {
			s.t.Error("no outcome was read")
		}
		return reads
	}
}

// registerOf is what an answer says of the register. A transaction that is being decided may be
// anything.
func registerOf(r txn.Result) (register, bool) {
	switch {
	case r.Outcome == txn.OutcomeCommitted:
		return committed, true
	case r.Outcome == txn.OutcomeRolledBack:
		return rolledBack, true
	case r.State == txn.StateActive:
		return active, true
	}
	return 0, false
}

// checkLinearizable fails the test if no order of the operations explains all answers.
func (s *scenario) checkLinearizable(history []porcupine.Operation) {
	for _, part := range byTransaction(history) {
		result := porcupine.CheckOperationsTimeout(newRegisterModel(), part, testmain.Timeout)
		if result != porcupine.Ok {
			s.t.Fatalf("the history of answers is %s: %+v", result, part)
		}
	}
}

// op is one line of a history for the tests of the model.
func op(kind callKind, answer register, call, ret int64) porcupine.Operation {
	return porcupine.Operation{Input: operation{txn.NewID(1, 1), kind}, Output: answer, Call: call,
		Return: ret}
}

// Every history of lies is found, and what may happen in a crash is none.
func TestHistoriesAreJudged(t *testing.T) {
	type history = []porcupine.Operation
	for _, c := range []struct {
		name string
		ops  history
		want bool
	}{
		{"nothing", nil, true},
		{"committed, and seen so", history{op(commitCall, committed, 1, 2),
			op(outcomeCall, committed, 3, 4)}, true},
		{"seen before the answer came", history{op(commitCall, committed, 1, 9),
			op(outcomeCall, active, 2, 3), op(outcomeCall, committed, 4, 5)}, true},
		{"rolled back by itself", history{op(outcomeCall, active, 1, 2),
			op(outcomeCall, rolledBack, 3, 4)}, true},
		{"unanswered, and committed later", history{op(commitCall, unanswered, 1, never),
			op(outcomeCall, active, 5, 6), op(outcomeCall, committed, 7, 8)}, true},
		{"unanswered, and rolled back", history{op(commitCall, unanswered, 1, never),
			op(outcomeCall, rolledBack, 7, 8)}, true},

		{"committed, and then rolled back", history{op(commitCall, committed, 1, 2),
			op(outcomeCall, rolledBack, 3, 4)}, false},
		{"rolled back, and then committed", history{op(commitCall, rolledBack, 1, 2),
			op(outcomeCall, committed, 3, 4)}, false},
		{"committed, and then active again", history{op(commitCall, committed, 1, 2),
			op(outcomeCall, active, 3, 4)}, false},
		{"committed before anybody asked", history{op(outcomeCall, committed, 1, 2),
			op(commitCall, committed, 3, 4)}, false},
		{"committed without a wish", history{op(outcomeCall, committed, 1, 2)}, false},
		{"two readers differ", history{op(commitCall, unanswered, 1, never),
			op(outcomeCall, committed, 2, 3), op(outcomeCall, rolledBack, 4, 5)}, false},
	} {
		if got := porcupine.CheckOperations(newRegisterModel(), c.ops); got != c.want {
			t.Errorf("%s: good is %v", c.name, got)
		}
	}
}

func TestTransfersBecomeOperations(t *testing.T) {
	id := txn.NewID(1, 1)
	all := []rig.Transfer{
		{N: 1},
		{N: 2, ID: id},
		{N: 3, ID: id, Requested: 5},
		{N: 4, ID: id, Requested: 5, Answered: 7, Answer: rig.Committed},
		{N: 5, ID: id, Requested: 5, Answered: 7, Answer: rig.RolledBack},
		{N: 6, ID: id, Requested: 5, Answered: 7, Answer: rig.InDoubt},
	}
	var got []string
	for _, o := range listCommitOperations(all) {
		got = append(got, fmt.Sprint(o.Output, o.Call, o.Return == never, o.Return == 7))
	}
	want := []string{"3 5 true false", "1 5 false true", "2 5 false true", "3 5 true false"}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("got %q, want %q", got, want)
	}
	for r, want := range map[*txn.Result]register{
		{Outcome: txn.OutcomeCommitted, State: txn.StateCommitting}:   committed,
		{Outcome: txn.OutcomeRolledBack, State: txn.StateRollingBack}: rolledBack,
		{State: txn.StateActive}:                                      active,
	} {
		if got, ok := registerOf(*r); !ok || got != want {
			t.Errorf("%+v is %v", r, got)
		}
	}
	if got, ok := registerOf(txn.Result{State: txn.StateDeciding}); ok {
		t.Errorf("a transaction that is being decided is %v", got)
	}
}
