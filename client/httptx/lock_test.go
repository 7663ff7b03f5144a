//go:build integration || soak

package httptx_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// TestRequestForOneRow: a service waits for a row that its caller has changed. It cannot get it,
// which the error says, whatever the caller makes of the answer.
func TestRequestForOneRow(t *testing.T) {
	w := banktest.New(t)
	db := pgxtx.New("bank_a", banktest.AppPool(t, banktest.A))
	url := serveHTTP(w, http.HandlerFunc(func(answer http.ResponseWriter, r *http.Request) {
		if _, err := db.Exec(r.Context(), debit, 30); err != nil {
			http.Error(answer, "no", http.StatusConflict)
		}
	}), nil)
	for _, end := range []error{nil, errors.New("payment failed")} {
		a := banktest.WantAborted(t, w.Client.InTx(t.Context(), func(ctx context.Context) error {
			ended := make(chan error, 1)
			if err := w.Debit(ctx); err != nil {
				return err
			}
			go func() {
				_, _, err := call(ctx, http.MethodPost, url)
				ended <- err
			}()
			banktest.EndWaits(t, banktest.A, true)
			return errors.Join(<-ended, end)
		}))
		if a.Resource != "bank_a" || a.SQLState != "57014" ||
			!strings.Contains(a.Error(), "another call of this transaction holds the row") {
			t.Errorf("at %s: %v", a.Resource, a)
		}
	}
	w.Want(100, 100)
}
