package exec

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// TestExplainUnknown: a key that was made up is told, since whoever repeats without it may do it
// twice.
func TestExplainUnknown(t *testing.T) {
	e := exit.Classify(explainError(txn.ErrUnknown,
		&gavelv1.ExecuteTransactionRequest{IdempotencyKey: "gavel exec 1"}))
	if e.Code != exit.Unknown || !strings.Contains(e.Do, "--key 'gavel exec 1'") {
		t.Errorf("%v %q", e.Code, e.Do)
	}
}

func TestMissingSlotsAreNotBlamedOnTheData(t *testing.T) {
	var e exit.Error
	explainRollback(&e, txn.Result{SQLState: "55000"}, 0)
	if !strings.Contains(e.Do, "the server's settings") {
		t.Errorf("the advice is %q", e.Do)
	}
}
