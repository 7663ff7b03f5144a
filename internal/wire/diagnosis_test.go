package wire_test

import (
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/wire/diagnosis"
	"github.com/gavel-tx/gavel/txn"
)

func TestACommittedTransactionNeedsNoDiagnosis(t *testing.T) {
	r := txn.Result{State: txn.StateCommitted, Outcome: txn.OutcomeCommitted}
	a := diagnosis.Encode(txn.Details{Result: r})
	if a.GetDiagnosis() != nil || a.GetTransaction() == nil {
		t.Errorf("%+v", a)
	}
}

func TestAPendingBranchSaysSinceWhenAndWhatNext(t *testing.T) {
	r := txn.Result{State: txn.StateCommitting, Outcome: txn.OutcomeCommitted,
		Branches: []txn.BranchStatus{{Resource: "bank_b", State: txn.BranchPrepared, Attempts: 19,
			LastError: "connection refused", Failing: 192 * time.Second,
			NextAttempt: 4200 * time.Millisecond}}}
	d := diagnosis.Encode(txn.Details{Result: r}).GetDiagnosis()
	const why = "bank_b: connection refused (attempt 19, failing for 3m12s, next in 4.2s)"
	if d.GetWhy() != why || !strings.Contains(d.GetData(), "The decision is durable") ||
		!strings.Contains(d.GetAdvice(), "Start the resource") {
		t.Errorf("%+v", d)
	}
}
