//go:build integration || soak

package operations_test

import (
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

// received is a span, with the process that it came from.
type received struct {
	*otlp.Span
	service string
}

func (r received) trace() string  { return hex.EncodeToString(r.GetTraceId()) }
func (r received) id() string     { return hex.EncodeToString(r.GetSpanId()) }
func (r received) parent() string { return hex.EncodeToString(r.GetParentSpanId()) }

// attribute returns the text of an attribute.
func (r received) attribute(key string) string {
	for _, a := range r.GetAttributes() {
		if a.GetKey() == key {
			return a.GetValue().GetStringValue()
		}
	}
	return ""
}

// receiver is a receiver of OTLP by HTTP.
type receiver struct {
	t *testing.T

	mu    sync.Mutex
	spans []received
}

// receive starts a receiver, to which the environment sends all processes of the test.
func receive(t *testing.T) *receiver {
	r := &receiver{t: t}
	s := httptest.NewServer(r)
	t.Cleanup(s.Close)
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", s.URL)
	t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf")
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "10")
	return r
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	body, err := io.ReadAll(request.Body)
	var message collector.ExportTraceServiceRequest
	if err == nil {
		err = proto.Unmarshal(body, &message)
	}
	if err != nil || request.URL.Path != "/v1/traces" {
		r.t.Errorf("%s: %v", request.URL.Path, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, process := range message.GetResourceSpans() {
		service := ""
		for _, a := range process.GetResource().GetAttributes() {
			if a.GetKey() == "service.name" {
				service = a.GetValue().GetStringValue()
			}
		}
		for _, scope := range process.GetScopeSpans() {
			for _, s := range scope.GetSpans() {
				r.spans = append(r.spans, received{s, service})
			}
		}
	}
	w.Header().Set("Content-Type", "application/x-protobuf")
}

// all returns what has arrived, ordered by process and name.
func (r *receiver) all() []received {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.Clone(r.spans)
	slices.SortFunc(all, func(a, b received) int {
		return slices.Compare([]string{a.service, a.GetName()}, []string{b.service, b.GetName()})
	})
	return all
}

// spanNames are those of the spans, with their processes.
func spanNames(all []received) (out []string) {
	for _, s := range all {
		out = append(out, s.service+": "+s.GetName())
	}
	return out
}
