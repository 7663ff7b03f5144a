package serve

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

// Check is one line of /readyz. One that is not Required is shown and does not count: a process
// with one broken resource still serves all others.
type Check struct {
	Name     string
	OK       bool
	Required bool
	Detail   string
}

// probeTimeout bounds how long a probe may wait for its checks.
const probeTimeout = 2 * time.Second

// Route is what else is served, with the pattern of its requests as http.ServeMux takes it.
type Route struct {
	Path    string
	Handler http.Handler
}

// NewHandler serves /metrics, /livez, /readyz, profiles below /debug/pprof, and whatever else is
// given. ready is asked at each probe, with a context that ends soon.
func NewHandler(
	gather prometheus.Gatherer, ready func(context.Context) []Check, more ...Route,
) http.Handler {
	mux := http.NewServeMux()
	for _, r := range more {
		mux.Handle(r.Path, r.Handler)
	}
	// Exemplars, which lead from a bucket to a trace, need OpenMetrics.
	mux.Handle("GET /metrics",
		promhttp.HandlerFor(gather, promhttp.HandlerOpts{EnableOpenMetrics: true}))
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "ok")
	})
	mux.Handle("GET /readyz", ChecksHandler(ready))
	// The command line of the process is not served, because it may hold a password.
	for _, name := range []string{"goroutine", "heap", "profile"} {
		mux.HandleFunc("GET "+profilePath+name, serveProfile)
	}
	return mux
}

const profilePath = "/debug/pprof/"

// serveProfile uses net/http/pprof if the program imports it. An import here would publish profiles
// on the http.DefaultServeMux of every application that embeds the console.
func serveProfile(w http.ResponseWriter, r *http.Request) {
	handler, pattern := http.DefaultServeMux.Handler(r)
	if !strings.Contains(pattern, profilePath) {
		handler = http.NotFoundHandler()
	}
	handler.ServeHTTP(w, r)
}

// ChecksHandler serves the result of checks, which are made at each probe, with a context that ends
// soon.
func ChecksHandler(runChecks func(context.Context) []Check) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), probeTimeout)
		defer cancel()
		checks := runChecks(ctx)
		if isAnonymous(r) {
			checks = redactDetails(checks)
		}
		writeChecks(w, checks, r.URL.Query().Has("verbose"))
	})
}

// writeChecks answers in the manner of Kubernetes' own probes. What failed is always said.
func writeChecks(w http.ResponseWriter, checks []Check, verbose bool) {
	ready := ChecksPassed(checks)
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if !ready {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	if verbose || !ready {
		for _, c := range checks {
			fmt.Fprintln(w, ui.SanitizeLine(c.format()))
		}
	}
	if ready {
		fmt.Fprintln(w, "ready")
	} else {
		fmt.Fprintln(w, "not ready")
	}
}

func (c Check) format() string {
	mark := "[-]"
	if c.OK {
		mark = "[+]"
	}
	line := mark + c.Name
	if c.Detail != "" {
		line += ": " + c.Detail
	}
	if !c.OK && !c.Required {
		line += " (does not count)"
	}
	return line
}

// ChecksPassed reports whether every required check is good.
func ChecksPassed(checks []Check) bool {
	for _, c := range checks {
		if c.Required && !c.OK {
			return false
		}
	}
	return true
}

// NewRegistry is a metrics registry with what every process shows: its build, the Go runtime, the
// process itself.
func NewRegistry(version string, more ...prometheus.Collector) *prometheus.Registry {
	r := prometheus.NewRegistry()
	build := prometheus.NewGauge(prometheus.GaugeOpts{Name: "gavel_build_info",
		Help:        "Always 1; the label says which version runs.",
		ConstLabels: prometheus.Labels{"version": version}})
	build.Set(1)
	r.MustRegister(build, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	r.MustRegister(more...)
	return r
}
