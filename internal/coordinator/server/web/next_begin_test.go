package web_test

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/coordinator/server/access"
	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/txn"
)

// prefetchingFake counts the transactions that were begun and not discarded. The label of a Begin
// selects its behavior.
type prefetchingFake struct {
	fake

	open int
}

func (f *prefetchingFake) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	switch r.Label {
	case "hang":
		<-ctx.Done()
		return txn.Begun{}, ctx.Err()
	case "refuse":
		return txn.Begun{}, txn.Refusef(txn.ReasonShutdown, "", "shutting down")
	}
	f.open++
	begun, err := f.fake.Begin(ctx, r)
	begun.Ask = r.Label == "ask"
	return begun, err
}

func (f *prefetchingFake) Unused(context.Context, txn.ID) (txn.Result, error) {
	f.open--
	return txn.Result{}, nil
}

const nextBegin = `{"resources":["bank_a"]}`

// commitWithHeader commits as a client that may use only bank_a.
func commitWithHeader(t *testing.T, f *prefetchingFake, request, header string) (int, string) {
	t.Helper()
	guard, err := access.New(access.Policy{Rules: []access.Rule{
		{Name: access.Local, Role: access.Client, Resources: []string{"bank_a"}}}})
	if err != nil {
		t.Fatal(err)
	}
	return post(t, site(t, f, web.Options{Interceptor: guard.Unary}), "CommitTransaction", request,
		"Gavel-Next-Begin", header,
		"Traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")
}

func TestCommitCarriesNextBegin(t *testing.T) {
	t.Parallel()
	f := &prefetchingFake{fake: fake{result: committed()}}
	code, body := commitWithHeader(t, f, ask(testID()), nextBegin)
	var got struct {
		Transaction struct{ Outcome string }
		Next        struct{ TransactionID string }
	}
	if err := json.Unmarshal([]byte(body), &got); err != nil || code != http.StatusOK ||
		got.Transaction.Outcome != "OUTCOME_COMMITTED" ||
		got.Next.TransactionID != testID().String() {
		t.Errorf("%d %s: %v", code, body, err)
	}
	if !f.begun.Ahead || !f.trace.IsZero() || f.open != 1 {
		t.Errorf("%d transactions; request %+v in trace %v", f.open, f.begun, f.trace)
	}
}

func TestFailedNextBeginDoesNotAffectCommit(t *testing.T) {
	t.Parallel()
	for _, header := range []string{"", "{", `{"unknown":1}`, `{"resources":["bank_b"]}`,
		`{"label":"hang"}`, `{"label":"refuse"}`, `{"label":"ask"}`} {
		f := &prefetchingFake{fake: fake{result: committed()}}
		code, body := commitWithHeader(t, f, ask(testID()), header)
		if code != http.StatusOK || !strings.Contains(body, "OUTCOME_COMMITTED") {
			t.Errorf("%s hid the commit: %d %s", header, code, body)
		}
		if f.open != 0 || strings.Contains(body, `"next"`) {
			t.Errorf("%s began a transaction: %s", header, body)
		}
	}
}

func TestNextBeginNeedsACommit(t *testing.T) {
	t.Parallel()
	intent := `{"intent":true,"transactionId":"` + testID().String() + `"}`
	for request, want := range map[string]int{
		ask(testID()): http.StatusConflict, intent: http.StatusOK,
	} {
		f := &prefetchingFake{}
		f.result = txn.Result{ID: testID(), Outcome: txn.OutcomeRolledBack}
		if code, body := commitWithHeader(t, f, request, nextBegin); code != want || f.open != 0 {
			t.Errorf("%s began %d transactions: %d %s", request, f.open, code, body)
		}
	}
}

func TestSmallResponseIsNotCompressed(t *testing.T) {
	t.Parallel()
	s := site(t, &fake{result: committed()}, web.Options{})
	_, body := post(t, s, "CommitTransaction", ask(testID()), "Accept-Encoding", "gzip")
	if !json.Valid([]byte(body)) {
		t.Errorf("%q", body)
	}
}

func TestNextBeginFollowsAChangedHeader(t *testing.T) {
	t.Parallel()
	f := &prefetchingFake{fake: fake{result: committed()}}
	s := site(t, f, web.Options{})
	for i, label := range []string{"a", "a", "b", "a"} {
		post(t, s, "CommitTransaction", ask(testID()), "Gavel-Next-Begin", `{"label":"`+label+`"}`)
		if f.begun.Label != label || !f.begun.Ahead || f.open != i+1 {
			t.Errorf("commit %d began %+v, want label %s", i, f.begun, label)
		}
	}
}
