//go:build integration || soak

package system

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
)

const (
	// maxCalls is how many calls may be in progress. One client can have half of them.
	maxCalls = 100
	// crowd is how many more calls one client makes at a time.
	crowd = 200
	// maxGrowth bounds what they add to the server's heap, in bytes.
	maxGrowth = 64 << 20
)

// TestCrowdLeavesRoomForOthers: a client that makes more calls at a time than it may is refused at
// both addresses, and every call of another client succeeds meanwhile. The server stays small.
func TestCrowdLeavesRoomForOthers(t *testing.T) {
	t.Parallel()
	for name, open := range tlsServerKinds() {
		t.Run(name, func(t *testing.T) {
			f := open(t, "--max-calls", "100")
			shop, many := f.connectAs(t, "shop"), f.connectAs(t, "crowd")
			shop.checkServed(t)
			before := shop.metric(t, "go_memstats_heap_inuse_bytes")
			ctx, release := context.WithCancel(t.Context())
			defer release()
			held := 0
			for range 2 * maxCalls {
				switch code := many.wait(ctx); code {
				case codes.OK:
					held++
				case codes.ResourceExhausted:
				default:
					t.Fatalf("a call that waits: %v", code)
				}
			}
			if held != maxCalls/2 {
				t.Errorf("one client has %d calls in progress, of %d", held, maxCalls)
			}
			// The server must not be restarted because of it. Its connection is used again below.
			if code := many.look(t, "/livez"); code != http.StatusOK {
				t.Errorf("a probe from the same client: %d", code)
			}
			var flood sync.WaitGroup
			for range crowd {
				flood.Go(func() { many.checkCrowded(t) })
			}
			for range 20 {
				shop.checkServed(t)
			}
			flood.Wait()
			// The last one is that for the metrics.
			if n := shop.metric(t, "gavel_calls_in_progress"); n != maxCalls/2+1 {
				t.Errorf("%v calls are in progress", n)
			}
			if n := shop.metric(t, "gavel_calls_refused_total"); n < 2*crowd {
				t.Errorf("the metric says that %v calls were refused", n)
			}
			if grown := shop.metric(t, "go_memstats_heap_inuse_bytes") - before; grown > maxGrowth {
				t.Errorf("the server's heap has grown by %.0f MiB", grown/(1<<20))
			}
		})
	}
}

// TestCallsOfSessionCount: they come in one stream, and each of them needs its place.
func TestCallsOfSessionCount(t *testing.T) {
	t.Parallel()
	v := startTLSCoordinator(t, "--max-calls", "100").connectAs(t, "shop")
	s, err := v.api.Session(t.Context())
	must(t, err)
	begin := func() *gavelv1.SessionAnswer {
		if err := s.Send(&gavelv1.SessionRequest{Calls: []*gavelv1.SessionCall{{
			Id: 1, Call: &gavelv1.SessionCall_Begin{Begin: &gavelv1.BeginTransactionRequest{}},
		}}}); err != nil {
			t.Fatal(err)
		}
		r, err := s.Recv()
		must(t, err)
		return r.GetAnswers()[0]
	}
	if a := begin(); a.GetBegin() == nil {
		t.Fatalf("a call with room: %v", a)
	}
	for v.wait(t.Context()) == codes.OK {
		continue
	}
	if a := begin(); codes.Code(a.GetStatus().GetCode()) != codes.ResourceExhausted {
		t.Errorf("a call beyond the limit: %v", a)
	}
}

// wait makes a call that stays in progress until ctx ends, and returns the code of its beginning.
// All servers describe their methods in such a call.
func (v *tlsClient) wait(ctx context.Context) codes.Code {
	s, err := grpc_reflection_v1.NewServerReflectionClient(v.conn).ServerReflectionInfo(ctx)
	if err != nil {
		return status.Code(err)
	}
	// A refusal may come first. Then sending fails, and the answer says why.
	_ = s.Send(&grpc_reflection_v1.ServerReflectionRequest{
		MessageRequest: &grpc_reflection_v1.ServerReflectionRequest_ListServices{}})
	_, err = s.Recv()
	return status.Code(err)
}

// checkServed makes a call over each protocol, which must succeed.
func (v *tlsClient) checkServed(t *testing.T) {
	t.Helper()
	if code := v.call(t.Context(), nil); code != codes.OK {
		t.Errorf("a good client is refused over gRPC: %v", code)
	}
	if code := v.request(t); code != http.StatusOK {
		t.Errorf("a good client is refused over HTTP: %d", code)
	}
}

// checkCrowded makes a call over each protocol, which must be refused.
func (v *tlsClient) checkCrowded(t *testing.T) {
	t.Helper()
	if code := v.call(t.Context(), nil); code != codes.ResourceExhausted {
		t.Errorf("a call beyond the limit: %v", code)
	}
	if code := v.request(t); code != http.StatusTooManyRequests {
		t.Errorf("a request beyond the limit: %d", code)
	}
}

// metric is the value of one of the server's metrics without labels.
func (v *tlsClient) metric(t *testing.T, name string) float64 {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+v.http+"/metrics",
		nil)
	must(t, err)
	_, text := fetch(t, v.web, r)
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(text))
	if err != nil || families[name] == nil {
		t.Fatalf("no metric %s: %v", name, err)
	}
	m := families[name].GetMetric()[0]
	return m.GetGauge().GetValue() + m.GetCounter().GetValue()
}
