//go:build integration || soak

package httptx_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// TestCallsForOneRow: a service waits for a row that its caller has changed, or an earlier call. It
// cannot get it, which the error says.
func TestCallsForOneRow(t *testing.T) {
	w := banktest.New(t)
	atB := serveGRPC(w, creditByGRPC(bankB(t)), grpcOptions{})
	db := pgxtx.New("bank_a", banktest.AppPool(t, banktest.A))
	atA := serveGRPC(w, func(ctx context.Context) error {
		_, err := db.Exec(ctx, debit, 30)
		return err
	}, grpcOptions{})
	for name, tc := range map[string]struct {
		before, waits func(context.Context) error
		called        bool
	}{
		"the caller's row": {w.Debit, func(ctx context.Context) error { return callGRPC(ctx, atA) },
			true},
		"an earlier call's": {func(ctx context.Context) error { return callGRPC(ctx, atB) },
			func(ctx context.Context) error { return callGRPC(ctx, atB) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			server := banktest.B
			if tc.called {
				server = banktest.A
			}
			err := w.Client.InTx(t.Context(), func(ctx context.Context) error {
				if err := tc.before(ctx); err != nil {
					return err
				}
				ended := make(chan error, 1)
				go func() { ended <- tc.waits(ctx) }()
				banktest.EndWaits(t, server, tc.called)
				return <-ended
			})
			a := banktest.WantAborted(t, err)
			const says = "another call of this transaction holds the row"
			if a.Resource != server.Name() || a.SQLState != "57014" ||
				strings.Count(a.Error(), says) != 1 || strings.Count(a.Error(), "57014") != 1 {
				t.Errorf("at %s: %v", a.Resource, a)
			}
			w.Want(100, 100)
		})
	}
}

// TestCallsForOneRowEnd: they wait no longer than the transaction may live.
func TestCallsForOneRowEnd(t *testing.T) {
	w := banktest.New(t)
	svc := serveGRPC(w, creditByGRPC(bankB(t)), grpcOptions{})
	banktest.WantAborted(t, w.Client.InTx(t.Context(), func(ctx context.Context) error {
		return errors.Join(w.Debit(ctx), callGRPC(ctx, svc), callGRPC(ctx, svc))
	}, client.Timeout(time.Second)))
	w.Want(100, 100)
}
