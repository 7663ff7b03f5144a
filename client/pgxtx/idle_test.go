package pgxtx_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestErrorNamesIdleLimit: the server ends a session that was idle for too long. Over TCP the next
// statement receives the reason; over a Unix socket it cannot be written, and only this side knows.
func TestErrorNamesIdleLimit(t *testing.T) {
	for way, dsn := range map[string]string{
		"socket": srvA.DSN("postgres"), "TCP": srvA.TCPDSN("postgres"),
	} {
		t.Run(way, func(t *testing.T) {
			bk := newBank(t)
			pool, err := pgxpool.New(t.Context(), dsn)
			if err != nil {
				t.Fatal(err)
			}
			defer pool.Close()
			db := pgxtx.New("bank_a", pool)
			hasBegun := false
			idle := func(ctx context.Context) error {
				if _, err := db.Exec(ctx, debit, 30); err != nil {
					return err
				}
				hasBegun = true
				eventually(t, "the server has ended the session", func() bool {
					return sessions(t, srvA) == 0
				})
				// The limit is that of the function's context too.
				_, err := db.Exec(context.WithoutCancel(ctx), debit, 30)
				return err
			}
			var timeout time.Duration
			testmain.StageExpiry(t, time.Second, func(limit time.Duration) bool {
				timeout, err = limit, bk.Client.InTx(t.Context(), idle, client.Timeout(limit))
				return hasBegun
			})
			a := wantAborted(t, err)
			if text := err.Error(); a.Resource != "bank_a" ||
				!strings.Contains(text, "idle for longer than "+timeout.String()) ||
				!strings.Contains(text, "client.Timeout") {
				t.Errorf("at %s: %v", a.Resource, err)
			}
			bk.WantNow(100, 100)
		})
	}
}
