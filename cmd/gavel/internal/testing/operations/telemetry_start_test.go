//go:build integration || soak

package operations_test

import (
	"bytes"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client/oteltx"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/telemetry"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestOnlyEnvironmentStartsExporter: without its variables there is none, and a fault in them is
// said and stops nothing.
func TestOnlyEnvironmentStartsExporter(t *testing.T) {
	// The exporter reads its address from the real environment.
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://"+testmain.RefusingAddr(t))
	const endpoint = "OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:1 "
	for env, want := range map[string]string{
		"":                                            "",
		"OTEL_SERVICE_NAME=x":                         "",
		"OTEL_TRACES_EXPORTER=none":                   "",
		endpoint:                                      "http/protobuf",
		"OTEL_TRACES_EXPORTER=otlp":                   "http/protobuf",
		endpoint + "OTEL_X=1":                         "http/protobuf",
		endpoint + "OTEL_SDK_DISABLED=true":           "",
		endpoint + "OTEL_TRACES_EXPORTER=none":        "",
		endpoint + "OTEL_TRACES_EXPORTER=zipkin":      "must be otlp or none (got \\\"zipkin\\\")",
		endpoint + "OTEL_EXPORTER_OTLP_PROTOCOL=grpc": "protocol=grpc",
		endpoint + "OTEL_EXPORTER_OTLP_PROTOCOL=json": "must be grpc or http/protobuf",
		"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://[::1]:1 OTEL_EXPORTER_OTLP_PROTOCOL=json " +
			"OTEL_EXPORTER_OTLP_TRACES_PROTOCOL=grpc": "protocol=grpc",
	} {
		set := map[string]string{}
		for _, one := range strings.Fields(env) {
			name, value, _ := strings.Cut(one, "=")
			set[name] = value
		}
		var said bytes.Buffer
		provider, stop := telemetry.Start(t.Context(), func(name string) string {
			return set[name]
		}, slog.New(slog.NewTextHandler(&said, nil)), telemetry.Process{Service: "x"})
		stop()
		exports := want != "" && !strings.Contains(want, "must be")
		if (provider != nil) != exports || !strings.Contains(said.String(), want) ||
			want == "" && said.Len() > 0 {
			t.Errorf("%s: exports %t, and says %q", env, provider != nil, said.String())
		}
	}
}

// TestBadReceiverStopsNothing: transactions commit, and processes end, whether the receiver hangs,
// refuses or does not exist.
func TestBadReceiverStopsNothing(t *testing.T) {
	hang := make(chan struct{})
	hanging := httptest.NewServer(http.HandlerFunc(
		func(http.ResponseWriter, *http.Request) { <-hang }))
	defer hanging.Close()
	defer close(hang)
	refusing := httptest.NewServer(http.HandlerFunc(
		func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no", http.StatusForbidden) }))
	defer refusing.Close()
	for name, at := range map[string][2]string{
		"hangs": {hanging.URL, "http/protobuf"}, "refuses": {refusing.URL, "http/protobuf"},
		"is gone": {"http://" + testmain.RefusingAddr(t), "grpc"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", at[0])
			t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", at[1])
			t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "1")
			t.Setenv("OTEL_BSP_MAX_QUEUE_SIZE", "2")
			t.Setenv("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "1")
			s, sidecars := serveStores(t)
			provider, stop := startExporter(t)
			for range 20 {
				putValue(t, s, sidecars, oteltx.Trace(provider))
			}
			stopServers(t, append(sidecars, s))
			stop()
		})
	}
}
