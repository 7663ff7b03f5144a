//go:build integration || soak

package operations_test

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.opentelemetry.io/otel/sdk/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/kvtx"
	"github.com/gavel-tx/gavel/client/oteltx"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/telemetry"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/participant/kv"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// distant is the store of a sidecar, for values that are written.
type distant struct{ gavelv1.KvServiceClient }

func (d distant) Apply(
	ctx context.Context, name txn.Name, sequence uint64, ops []kv.Op,
) ([]kv.Entry, error) {
	r := &gavelv1.ApplyRequest{PreparedName: name.String(), Sequence: sequence}
	for _, op := range ops {
		r.Operations = append(r.Operations, &gavelv1.Operation{Kind: &gavelv1.Operation_Put{
			Put: &gavelv1.PutOperation{Key: op.Key, Value: op.Value}}})
	}
	_, err := d.KvServiceClient.Apply(ctx, r)
	return make([]kv.Entry, len(ops)), err
}

// serveStores starts a coordinator with two sidecars.
func serveStores(t *testing.T) (s *clitest.Server, sidecars []*clitest.Server) {
	t.Helper()
	sidecars, flags := startSidecars(t, [2]string{t.TempDir(), t.TempDir()})
	return serveHere(t, append(flags, "--data", clitest.Log(t))...), sidecars
}

// putValue commits a value at both, and returns the id of its transaction.
func putValue(
	t *testing.T, s *clitest.Server, sidecars []*clitest.Server, opts ...client.Option,
) (id txn.ID) {
	t.Helper()
	var stores []*kvtx.DB
	for i, name := range clitest.Names {
		conn, err := grpc.NewClient(sidecars[i].GRPC,
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		rig.Must(t, err)
		defer conn.Close()
		stores = append(stores, kvtx.New(name, distant{gavelv1.NewKvServiceClient(conn)}))
	}
	c := client.New(dialServer(t, s), opts...)
	err := c.InTx(t.Context(), func(ctx context.Context) (err error) {
		if id, err = client.IDFrom(ctx); err != nil {
			return err
		}
		for _, store := range stores {
			if err := store.Put(ctx, "apples", []byte("three")); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// stopServers ends all processes, which export their last spans.
func stopServers(t *testing.T, all []*clitest.Server) {
	t.Helper()
	for _, one := range all {
		one.Stop(t).Want(t, exit.OK)
	}
}

// startExporter is what a shop does that exports its spans.
func startExporter(t *testing.T) (provider *trace.TracerProvider, stop func()) {
	return telemetry.Start(t.Context(), os.Getenv, slog.New(slog.DiscardHandler),
		telemetry.Process{Service: "shop"})
}

// TestTransactionIsOneTrace: the application, the coordinator and the sidecar add to one trace,
// whose id an operator is shown.
func TestTransactionIsOneTrace(t *testing.T) {
	got := receive(t)
	s, sidecars := serveStores(t)
	provider, stop := startExporter(t)
	id := putValue(t, s, sidecars, oteltx.Trace(provider), client.Name("order"))
	stop()
	page := clitest.Run(t, "tx", "show", id.String(), "--coordinator", s.GRPC)
	stopServers(t, append(sidecars, s))
	all := got.all()
	want := []string{
		"gavel-coordinator: gavel commit bank_a", "gavel-coordinator: gavel commit bank_b",
		"gavel-coordinator: gavel coordinator", "gavel-coordinator: gavel log decision",
		"gavel-coordinator: gavel prepare bank_a", "gavel-coordinator: gavel prepare bank_b",
		"gavel-participant: gavel participant commit bank_a",
		"gavel-participant: gavel participant commit bank_b",
		"gavel-participant: gavel participant prepare bank_a",
		"gavel-participant: gavel participant prepare bank_b",
		"shop: gavel decide", "shop: gavel prepare bank_a", "shop: gavel prepare bank_b",
		"shop: gavel transaction",
	}
	if diff := cmp.Diff(want, spanNames(all)); diff != "" {
		t.Fatal(diff)
	}
	root := all[len(all)-1]
	for _, one := range all {
		if one.trace() != root.trace() || one.id() != root.id() && one.parent() == "" {
			t.Errorf("%s is in the trace %s, below %s", one.GetName(), one.trace(), one.parent())
		}
	}
	if root.attribute("gavel.transaction.id") != id.String() ||
		root.attribute("gavel.transaction.label") != "order" {
		t.Errorf("the transaction has %v", root.GetAttributes())
	}
	page.Want(t, exit.OK, "trace    "+root.trace())
}

// TestCoordinatorTracesOtherClients: a client without spans has a trace that the coordinator
// begins, with what the client has measured.
func TestCoordinatorTracesOtherClients(t *testing.T) {
	got := receive(t)
	s, sidecars := serveStores(t)
	id := putValue(t, s, sidecars)
	page := clitest.Run(t, "tx", "show", id.String(), "--coordinator", s.GRPC)
	stopServers(t, append(sidecars, s))
	all := got.all()
	for _, one := range all {
		if one.trace() != all[0].trace() {
			t.Errorf("%s is in another trace", one.GetName())
		}
	}
	if found := spanNames(all); !slices.Contains(found, "gavel-coordinator: gavel begin") ||
		!slices.Contains(found, "gavel-participant: gavel participant commit bank_b") {
		t.Errorf("only %q", found)
	}
	page.Want(t, exit.OK, "trace    "+all[0].trace())
}

// TestExemplarsLeadToTraces: the histograms name the trace of a transaction, in the format that has
// exemplars.
func TestExemplarsLeadToTraces(t *testing.T) {
	s, sidecars := serveStores(t)
	sent := txn.ParseTrace("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")
	putValue(t, s, sidecars, client.Trace(fixed{sent}))
	exemplar := `# {trace_id="` + sent.TraceID() + `"}`
	for _, metric := range []string{"gavel_transaction_duration_seconds",
		"gavel_commit_duration_seconds", "gavel_resource_call_duration_seconds"} {
		clitest.Eventually(t, metric+" has an exemplar", func() bool {
			lines := strings.Split(getMetrics(t, s), "\n")
			return slices.ContainsFunc(lines, func(line string) bool {
				return strings.HasPrefix(line, metric) && strings.Contains(line, exemplar)
			})
		})
	}
}

// fixed is a tracer whose spans are all one.
type fixed struct{ txn.Trace }

func (f fixed) Start(
	ctx context.Context, _ client.Span,
) (context.Context, func(client.SpanEnd)) {
	return txn.WithTrace(ctx, f.Trace), func(client.SpanEnd) {}
}

func getMetrics(t *testing.T, s *clitest.Server) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
		"http://"+s.HTTP+"/metrics", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Accept", "application/openmetrics-text; version=1.0.0")
	r.Close = true
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
