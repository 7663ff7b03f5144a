package pgxtx_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"go.opentelemetry.io/otel/trace"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

type tenantKey struct{}

var errNoSuchTenant = errors.New("no such tenant")

func withTenant(ctx context.Context, tenant string) context.Context {
	return context.WithValue(ctx, tenantKey{}, tenant)
}

// newTenantBank has pools that set the context's tenant, and counts their calls of the hook.
func newTenantBank(t *testing.T) (*banktest.World, *atomic.Int32) {
	calls := new(atomic.Int32)
	return newBank(t, func(c *pgxpool.Config) {
		c.PrepareConn = func(ctx context.Context, conn *pgx.Conn) (bool, error) {
			calls.Add(1)
			trace.SpanFromContext(ctx).AddEvent("acquired")
			tenant, _ := ctx.Value(tenantKey{}).(string)
			if tenant == "unknown" {
				return true, errNoSuchTenant
			}
			_, err := conn.Exec(ctx, `SELECT set_config('app.tenant', $1, false)`, tenant)
			return true, err
		}
	}), calls
}

func TestEachCallHasTheTenantOfItsContext(t *testing.T) {
	bk, _ := newTenantBank(t)
	err := bk.Client.InTx(withTenant(t.Context(), "a"), func(ctx context.Context) error {
		b, c := withTenant(ctx, "b"), withTenant(ctx, "c")
		errs := []error{expectTenant(ctx, bk.A.QueryRow, "a"), expectTenant(b, bk.A.QueryRow, "b"),
			expectTenant(ctx, bk.A.QueryRow, "a"),
			pgx.BeginFunc(b, bk.A, func(tx pgx.Tx) error {
				return errors.Join(expectTenant(b, tx.QueryRow, "b"),
					expectTenant(c, bk.A.QueryRow, "c"), expectTenant(c, tx.QueryRow, "b"))
			}), expectTenant(ctx, bk.A.QueryRow, "a")}
		tx, err := bk.A.Tx(c)
		if err != nil {
			return err
		}
		return errors.Join(append(errs, expectTenant(c, tx.QueryRow, "c"))...)
	})
	if err != nil {
		t.Error(err)
	}
}

func TestQueuedStatementHasTheTenantOfItsContext(t *testing.T) {
	const debit = `UPDATE acct SET bal = bal - current_setting('app.tenant')::int`
	bk, _ := newTenantBank(t)
	err := bk.Client.InTx(withTenant(t.Context(), "1"), func(ctx context.Context) error {
		return errors.Join(bk.A.Queue(ctx, debit), bk.A.Queue(withTenant(ctx, "10"), debit),
			bk.A.Queue(ctx, debit))
	})
	if err != nil {
		t.Error(err)
	}
	bk.Want(88, 100)
}

func TestConcurrentHelpersKeepTheTenantsOfTheirContexts(t *testing.T) {
	bk, _ := newTenantBank(t)
	errUndo := errors.New("undo")
	err := bk.Client.InTx(withTenant(t.Context(), "a"), func(ctx context.Context) error {
		if err := expectTenant(ctx, bk.A.QueryRow, "a"); err != nil {
			return err
		}
		var all, begun sync.WaitGroup
		begun.Add(3)
		for tenant, want := range map[string]error{"a": nil, "b": errUndo, "c": nil} {
			all.Go(func() {
				ctx := withTenant(ctx, tenant)
				err := pgx.BeginFunc(ctx, bk.A, func(tx pgx.Tx) error {
					begun.Done()
					begun.Wait()
					for range 5 {
						if err := expectTenant(ctx, tx.QueryRow, tenant); err != nil {
							return err
						}
					}
					return want
				})
				if !errors.Is(err, want) {
					t.Errorf("tenant %s: error %v, want %v", tenant, err, want)
				}
			})
		}
		all.Wait()
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

func TestPrepareConnIsNotRepeatedForTheSameTenant(t *testing.T) {
	bk, calls := newTenantBank(t)
	err := bk.Client.InTx(withTenant(t.Context(), "a"), func(ctx context.Context) error {
		first := expectTenant(ctx, bk.A.QueryRow, "a")
		calls.Store(0)
		ctx, cancel := context.WithCancel(trace.ContextWithSpanContext(withTenant(ctx, "a"),
			trace.SpanContext{}.WithSpanID(trace.SpanID{1})))
		defer cancel()
		return errors.Join(first, expectTenant(ctx, bk.A.QueryRow, "a"),
			pgx.BeginFunc(ctx, bk.A, func(tx pgx.Tx) error {
				return expectTenant(ctx, tx.QueryRow, "a")
			}))
	})
	if err != nil || calls.Load() != 0 {
		t.Errorf("the hook was repeated %d times; error %v", calls.Load(), err)
	}
}

func TestErrorOfPrepareConnFailsTheTransaction(t *testing.T) {
	bk, _ := newTenantBank(t)
	err := bk.Client.InTx(withTenant(t.Context(), "a"), func(ctx context.Context) error {
		if _, err := bk.A.Exec(ctx, `UPDATE acct SET bal = bal - 1`); err != nil {
			return err
		}
		_, err := bk.A.Exec(withTenant(ctx, "unknown"), `UPDATE acct SET bal = bal - 10`)
		if !errors.Is(err, errNoSuchTenant) {
			t.Errorf("error %v, want %v", err, errNoSuchTenant)
		}
		return nil
	})
	if !errors.Is(err, errNoSuchTenant) {
		t.Errorf("the transaction's error is %v, want %v", err, errNoSuchTenant)
	}
	bk.Want(100, 100)
}
