package web_test

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/txn"
)

// Forget makes the fake one that operators may act on.
func (f *fake) Forget(_ context.Context, r txn.ForgetRequest) (txn.Result, error) {
	return txn.Result{ID: r.ID, State: txn.StateClosed, Outcome: txn.OutcomeHeuristicMixed,
		Closing: txn.Closing{Principal: r.Principal, Reason: r.Reason}}, f.err
}

func (f *fake) Retry(_ context.Context, id txn.ID) (txn.Result, error) {
	return txn.Result{ID: id, State: txn.StateCommitting}, f.err
}

func (f *fake) Resolve(_ context.Context, _ txn.ResolveRequest) (txn.Resolution, error) {
	return txn.Resolution{}, f.err
}

// TestForgetAsJSON: operators have the same door, and one without a name is known by the address.
func TestForgetAsJSON(t *testing.T) {
	s := site(t, &fake{}, web.Options{})
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
		s.URL+web.AdminPath+"ForgetTransaction", strings.NewReader(
			`{"transactionId": "`+testID().String()+`", "reason": "repaired"}`))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	code, body := do(t, s, r)
	if code != http.StatusOK || !strings.Contains(body, `"TRANSACTION_STATE_CLOSED"`) ||
		!strings.Contains(body, "127.0.0.1:") || !strings.Contains(body, `"repaired"`) {
		t.Errorf("%d %s", code, body)
	}
}
