package serve

import (
	"encoding/json"
	"net/http"

	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
)

// StatusPath is where a coordinator serves its verdict as JSON.
const StatusPath = "/statusz"

// StatusHandler serves a verdict. Its status is 200 with any verdict: it is no probe.
func StatusHandler(verdict func() health.Report) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		report := verdict()
		// Without TLS, a page of another site can make its own name lead here.
		if isAnonymous(r) || r.TLS == nil && !web.IsLocalHost(r.Host) {
			report = report.Redact()
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-store")
		_ = json.NewEncoder(w).Encode(report) // A client that has gone needs no answer.
	})
}
