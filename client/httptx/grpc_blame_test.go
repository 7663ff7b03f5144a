//go:build integration || soak

package httptx_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// TestErrorNamesResourceOfCall: a statement has failed in a service, whose handler returns its
// error, ignores it, or puts it into other words. The caller learns at which resource, and why.
func TestErrorNamesResourceOfCall(t *testing.T) {
	for name, end := range map[string]func(error) error{
		"returned":       func(err error) error { return err },
		"ignored":        func(error) error { return nil },
		"in other words": func(error) error { return errors.New("payment failed") },
	} {
		t.Run(name, func(t *testing.T) {
			w := banktest.New(t)
			db := bankB(t)
			svc := serveGRPC(w, func(ctx context.Context) error {
				_, err := db.Exec(ctx, credit, -1000)
				return end(err)
			}, grpcOptions{})
			err := w.Client.InTx(t.Context(), transferByGRPC(w, svc))
			a := banktest.WantAborted(t, err)
			if a.Resource != "bank_b" || a.SQLState != "23514" || a.ID.IsZero() {
				t.Errorf("resource %q, SQLSTATE %q, id %s", a.Resource, a.SQLState, a.ID)
			}
			if text := err.Error(); strings.Count(text, "23514") != 1 ||
				strings.Count(text, "violates") > 1 {
				t.Errorf("the reason is not told once: %s", text)
			}
		})
	}
}
