//go:build integration || soak

package libraries_test

import (
	"context"
	"strings"
	"testing"

	"github.com/exaring/otelpgx"
	"github.com/jackc/pgx/v5/pgxpool"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/oteltx"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/integration/libraries"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// tracers are libraries that follow the statements of a pool.
func tracers() []libraries.Row {
	return []libraries.Row{
		{Name: "otelpgx", Module: "github.com/exaring/otelpgx", On: "PostgreSQL",
			Database: "pgxtx.New", Open: openTraced},
	}
}

// traced is a database whose pool is followed.
func traced(t *testing.T, s *pghost.Server, provider *trace.TracerProvider) *pgxtx.DB {
	t.Helper()
	config, err := pgxpool.ParseConfig(s.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	config.ConnConfig.Tracer = otelpgx.NewTracer(otelpgx.WithTracerProvider(provider))
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return pgxtx.New(s.Name(), pool)
}

func openTraced(t *testing.T, _ *banktest.World) libraries.Move {
	provider := trace.NewTracerProvider()
	a, b := traced(t, banktest.A, provider), traced(t, banktest.B, provider)
	return func(ctx context.Context, amount int) error { return moveTraced(ctx, a, b, amount) }
}

func moveTraced(ctx context.Context, a, b *pgxtx.DB, amount int) error {
	if _, err := a.Exec(ctx, banktest.Debit, amount); err != nil {
		return err
	}
	_, err := b.Exec(ctx, banktest.Credit, amount)
	return err
}

// TestTracerOfPoolIsInTheTrace: each transaction has its statements and one PREPARE TRANSACTION for
// each branch, and its second one prepares no statements again.
func TestTracerOfPoolIsInTheTrace(t *testing.T) {
	w := banktest.New(t)
	memory := tracetest.NewInMemoryExporter()
	provider := trace.NewTracerProvider(trace.WithSyncer(memory))
	a, b := traced(t, banktest.A, provider), traced(t, banktest.B, provider)
	c := client.New(w.Coord, oteltx.Trace(provider))
	for i := range 3 {
		memory.Reset()
		if err := c.InTx(t.Context(), func(ctx context.Context) error {
			return moveTraced(ctx, a, b, 10)
		}); err != nil {
			t.Fatal(err)
		}
		count := map[string]int{}
		all := memory.GetSpans()
		for _, s := range all {
			count[strings.ToUpper(strings.Fields(s.Name)[0])]++
			if s.SpanContext.TraceID() != all[0].SpanContext.TraceID() {
				t.Errorf("%s is in another trace", s.Name)
			}
		}
		again := count["SELECT"] + count["SET"]
		if count["UPDATE"] < 2 || i > 0 && (count["UPDATE"] != 2 || count["PREPARE"] != 2 ||
			again > 0) {
			t.Errorf("transfer %d: %v", i, count)
		}
	}
	w.Want(70, 130)
}
