package pgxtx_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/tracelog"
	"go.opentelemetry.io/otel/trace"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

type (
	claimsKey  struct{}
	loggerKey  struct{}
	requestKey struct{}
)

func withTenant(ctx context.Context, tenant string) context.Context {
	return context.WithValue(ctx, claimsKey{}, map[string]string{"tenant": tenant})
}

// setTenant is a hook that also has a timeout, a span and a logger. It does nothing for a guest.
func setTenant(ctx context.Context, conn *pgx.Conn) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	trace.SpanFromContext(ctx).AddEvent("acquired")
	if logger, ok := ctx.Value(loggerKey{}).(*slog.Logger); ok {
		logger.Debug("acquired")
	}
	claims, ok := ctx.Value(claimsKey{}).(map[string]string)
	if !ok {
		return true, nil
	}
	_, err := conn.Exec(ctx, `SELECT set_config('app.tenant', $1, false)`, claims["tenant"])
	return true, err
}

// forEachHook runs a test with both hooks, in pools whose tracer reads the context too.
func forEachHook(t *testing.T, test func(*testing.T, *banktest.World)) {
	for name, install := range map[string]func(*pgxpool.Config){
		"PrepareConn": func(c *pgxpool.Config) { c.PrepareConn = setTenant },
		"BeforeAcquire": func(c *pgxpool.Config) {
			//nolint:staticcheck // Programs still use the deprecated hook.
			c.BeforeAcquire = func(ctx context.Context, conn *pgx.Conn) bool {
				_, err := setTenant(ctx, conn)
				return err == nil
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			test(t, newBank(t, install, func(c *pgxpool.Config) {
				log := func(ctx context.Context, _ tracelog.LogLevel, _ string, _ map[string]any) {
					ctx.Value(requestKey{})
				}
				c.ConnConfig.Tracer = &tracelog.TraceLog{Logger: tracelog.LoggerFunc(log),
					LogLevel: tracelog.LogLevelTrace}
			}))
		})
	}
}

func TestCallWithAnotherTenantIsRefused(t *testing.T) {
	forEachHook(t, func(t *testing.T, bk *banktest.World) {
		const debit = `UPDATE acct SET bal = bal - 1`
		exec := func(ctx context.Context) error {
			_, err := bk.A.Exec(ctx, debit)
			return err
		}
		for name, call := range map[string]func(context.Context) error{
			"Exec": func(ctx context.Context) error { return exec(withTenant(ctx, "b")) },
			"Queue": func(ctx context.Context) error {
				return bk.A.Queue(withTenant(ctx, "b"), debit)
			},
			"Begin": func(ctx context.Context) error {
				return pgx.BeginFunc(withTenant(ctx, "b"), bk.A, func(pgx.Tx) error { return nil })
			},
			"guest": exec,
		} {
			var callErr error
			err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
				err := exec(withTenant(ctx, "a"))
				callErr = call(ctx)
				return err
			})
			for _, err := range []error{callErr, err} {
				if err == nil || !strings.Contains(err.Error(), "key pgxtx_test.claimsKey") {
					t.Errorf("%s: error %v, want a refusal of the other tenant", name, err)
				}
			}
		}
		bk.Want(100, 100)
	})
}

func TestCallWithTheSameTenantPasses(t *testing.T) {
	forEachHook(t, func(t *testing.T, bk *banktest.World) {
		err := bk.Client.InTx(withTenant(t.Context(), "a"), func(ctx context.Context) error {
			ctx = context.WithValue(ctx, loggerKey{}, slog.With("step", 1))
			first := expectTenant(ctx, bk.A.QueryRow, "a")
			ctx = context.WithValue(withTenant(ctx, "a"), requestKey{}, "second")
			ctx = context.WithValue(ctx, loggerKey{}, slog.With("step", 2))
			ctx, cancel := context.WithCancel(trace.ContextWithSpanContext(ctx,
				trace.SpanContext{}.WithSpanID(trace.SpanID{1})))
			defer cancel()
			return errors.Join(first, pgx.BeginFunc(ctx, bk.A, func(tx pgx.Tx) error {
				_, err := tx.Exec(ctx, `SET LOCAL app.tenant = 'b'`)
				return errors.Join(err, expectTenant(ctx, tx.QueryRow, "b"))
			}), expectTenant(ctx, bk.A.QueryRow, "a"))
		})
		if err != nil {
			t.Error(err)
		}
	})
}
