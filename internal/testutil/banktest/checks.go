package banktest

import (
	"context"
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// CheckTransfer runs a transfer of 30 from accounts with 100 each. It must commit if it is fine,
// and leave no change otherwise.
func (w *World) CheckTransfer(t *testing.T, fine bool, transfer func(context.Context) error) {
	t.Helper()
	execAtBoth(t, `UPDATE acct SET bal = 100`)
	err := w.Client.InTx(t.Context(), transfer)
	if !fine {
		_ = WantAborted(t, err)
		w.Want(100, 100)
		return
	}
	if err != nil {
		t.Error(err)
	}
	w.Want(70, 130)
}

// Balances returns alice's balance at bank_a and bob's at bank_b.
func (w *World) Balances() [2]int {
	w.T.Helper()
	return [2]int{Scan[int](w.T, A, `SELECT bal FROM acct WHERE id = 'alice'`), w.readBob()}
}

// WantNow compares the balances without waiting for prepared branches.
func (w *World) WantNow(alice, bob int) {
	w.T.Helper()
	if got := w.Balances(); got != [2]int{alice, bob} {
		w.T.Errorf("alice has %d and bob %d, want %d and %d", got[0], got[1], alice, bob)
	}
}

// Want compares the balances after [World.WantNothingPrepared].
func (w *World) Want(alice, bob int) {
	w.T.Helper()
	w.WantNothingPrepared()
	w.WantNow(alice, bob)
}

// WantNothingPrepared: whatever happened, the coordinator finishes it, and no session stays behind.
func (w *World) WantNothingPrepared() {
	for _, s := range []*pghost.Server{A, B} {
		testmain.Await(w.T, "nothing is prepared at "+s.Name(), func() bool {
			return Scan[int](w.T, s, `SELECT (SELECT count(*) FROM pg_prepared_xacts) +
				(SELECT count(*) FROM pg_stat_activity
				WHERE state LIKE 'idle in transaction%')`) == 0
		})
	}
}

// WantAborted wants an error to say that the transaction was rolled back.
func WantAborted(t testing.TB, err error) *client.AbortedError {
	t.Helper()
	a, ok := errors.AsType[*client.AbortedError](err)
	if !ok {
		t.Fatalf("error %v (%T), want an AbortedError", err, err)
	}
	return a
}
