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
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/telemetry"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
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

// site is a coordinator with two sidecars.
type site struct {
	coordinator *clitest.Server
	sidecars    []*clitest.Server
	conn        *remote.Client
	stores      []*kvtx.DB
}

func newSite(t *testing.T) *site {
	t.Helper()
	s := &site{}
	args := []string{"coordinator", "--data", clitest.Log(t)}
	for _, name := range []string{"shelf", "stock"} {
		sidecar := clitest.Start(t, "participant", "--name", name, "--kv", t.TempDir())
		conn, err := grpc.NewClient(sidecar.GRPC,
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		args = append(args, "--resource", name+"=grpc://"+sidecar.GRPC)
		s.sidecars = append(s.sidecars, sidecar)
		s.stores = append(s.stores, kvtx.New(name, distant{gavelv1.NewKvServiceClient(conn)}))
	}
	s.coordinator = clitest.Start(t, args...)
	var err error
	if s.conn, err = remote.Dial(s.coordinator.GRPC); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.conn.Close() })
	return s
}

// write commits a value at both, and returns the id of its transaction.
func (s *site) write(t *testing.T, opts ...client.Option) (id txn.ID) {
	t.Helper()
	c := client.New(s.conn, opts...)
	err := c.InTx(t.Context(), func(ctx context.Context) (err error) {
		if id, err = client.IDFrom(ctx); err != nil {
			return err
		}
		for _, store := range s.stores {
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

// stop ends all processes, which export their last spans.
func (s *site) stop(t *testing.T) {
	t.Helper()
	for _, one := range append(s.sidecars, s.coordinator) {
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
	s := newSite(t)
	provider, stop := startExporter(t)
	id := s.write(t, oteltx.Trace(provider), client.Name("order"))
	stop()
	page := clitest.Run(t, "tx", "show", id.String(), "--coordinator", s.coordinator.GRPC)
	s.stop(t)
	all := got.all()
	want := []string{
		"gavel-coordinator: gavel commit shelf", "gavel-coordinator: gavel commit stock",
		"gavel-coordinator: gavel coordinator", "gavel-coordinator: gavel log decision",
		"gavel-coordinator: gavel prepare shelf", "gavel-coordinator: gavel prepare stock",
		"gavel-participant: gavel participant commit shelf",
		"gavel-participant: gavel participant commit stock",
		"gavel-participant: gavel participant prepare shelf",
		"gavel-participant: gavel participant prepare stock",
		"shop: gavel decide", "shop: gavel prepare shelf", "shop: gavel prepare stock",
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
	s := newSite(t)
	id := s.write(t)
	page := clitest.Run(t, "tx", "show", id.String(), "--coordinator", s.coordinator.GRPC)
	s.stop(t)
	all := got.all()
	for _, one := range all {
		if one.trace() != all[0].trace() {
			t.Errorf("%s is in another trace", one.GetName())
		}
	}
	if found := spanNames(all); !slices.Contains(found, "gavel-coordinator: gavel begin") ||
		!slices.Contains(found, "gavel-participant: gavel participant commit stock") {
		t.Errorf("only %q", found)
	}
	page.Want(t, exit.OK, "trace    "+all[0].trace())
}

// TestExemplarsLeadToTraces: the histograms name the trace of a transaction, in the format that has
// exemplars.
func TestExemplarsLeadToTraces(t *testing.T) {
	s := newSite(t)
	sent := txn.ParseTrace("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")
	s.write(t, client.Trace(fixed{sent}))
	exemplar := `# {trace_id="` + sent.TraceID() + `"}`
	for _, metric := range []string{"gavel_transaction_duration_seconds",
		"gavel_commit_duration_seconds", "gavel_resource_call_duration_seconds"} {
		clitest.Eventually(t, metric+" has an exemplar", func() bool {
			return slices.ContainsFunc(strings.Split(s.metrics(t), "\n"), func(line string) bool {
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

func (s *site) metrics(t *testing.T) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
		"http://"+s.coordinator.HTTP+"/metrics", nil)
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
