package remote

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// lock takes calls with one token only.
type lock struct {
	gavelv1.TransactionServiceServer

	token atomic.Pointer[string]
	calls atomic.Int64
}

func (l *lock) GetTransaction(
	ctx context.Context, r *gavelv1.GetTransactionRequest,
) (*gavelv1.GetTransactionResponse, error) {
	l.calls.Add(1)
	if !slices.Equal(metadata.ValueFromIncomingContext(ctx, "authorization"),
		[]string{"Bearer " + *l.token.Load()}) {
		return nil, wire.Status(refuse(txn.ReasonUnauthenticated))
	}
	return l.TransactionServiceServer.GetTransaction(ctx, r)
}

// TestRenewedTokenIsUsed: also by a client whose session has the last one. While the source fails,
// nothing changes.
func TestRenewedTokenIsUsed(t *testing.T) {
	for name, serves := range servers() {
		t.Run(name, func(t *testing.T) {
			l := &lock{TransactionServiceServer: &scripted{lines: []line{{result: committed()}}}}
			var n network
			defer n.serve(t, serves(l))()
			var text string
			var fault error
			c := n.client(t, WithTokenSource(func(context.Context) (string, error) {
				return text, fault
			}))
			defer c.Close()
			ask := func() error {
				_, err := c.Outcome(t.Context(), testID())
				return err
			}
			if err := ask(); txn.ReasonOf(err) != txn.ReasonUnauthenticated || l.calls.Load() > 0 {
				t.Errorf("without a token: %v", err)
			}
			for i := range 3 {
				now := fmt.Sprint("token", i)
				l.token.Store(&now)
				text, fault = now+"\n", nil
				if err := ask(); err != nil {
					t.Errorf("with %s: %v", now, err)
				}
				text, fault = "", errors.New("the disk is gone")
				if err := ask(); err != nil {
					t.Errorf("with %s, which can no longer be read: %v", now, err)
				}
			}
			if l.calls.Store(0); ask() != nil || l.calls.Load() != 1 {
				t.Errorf("%d calls for an answer", l.calls.Load())
			}
			changed := "another"
			l.token.Store(&changed)
			if err := ask(); txn.ReasonOf(err) != txn.ReasonUnauthenticated {
				t.Errorf("with an old token: %v", err)
			}
		})
	}
}
