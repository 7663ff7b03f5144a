package serve

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
)

// IsPublicPath reports whether a path is for clients that prove nothing. It has no details for
// them: see [MarkAnonymous].
func IsPublicPath(path string) bool { return slices.Contains(publicPaths(), path) }

// MarkAnonymous returns the request as one of a client that proves nothing.
func MarkAnonymous(r *http.Request) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), anonymousKey{}, true))
}

// publicPaths are the paths for which a client needs no certificate: a kubelet has none to show,
// and many a scraper neither. They tell the version, the names and the states of resources, and
// counts.
func publicPaths() []string {
	return []string{"/livez", "/readyz", "/ownerz", StatusPath, "/metrics"}
}

// anonymousKey marks the requests of clients without a certificate.
type anonymousKey struct{}

// requireClientCert asks for a client certificate, except for publicPaths.
func (f Config) requireClientCert(next http.Handler) http.Handler {
	var withoutCert http.Handler = http.HandlerFunc(writeUnauthenticated)
	if f.SignIn != nil {
		withoutCert = f.SignIn(next, withoutCert)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(r.TLS.VerifiedChains) > 0 {
			next.ServeHTTP(w, r)
			return
		}
		if !IsPublicPath(r.URL.Path) {
			withoutCert.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, MarkAnonymous(r))
	})
}

// writeUnauthenticated answers in the form of the API's errors.
func writeUnauthenticated(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusUnauthorized)
	// A client that has gone needs no answer.
	_ = json.NewEncoder(w).Encode(map[string]string{"code": "unauthenticated",
		"message": "this call needs a client certificate from an authority in the server's " +
			"--tls-ca; nothing was done"})
}

// isAnonymous reports whether a request came without the certificate that others need.
func isAnonymous(r *http.Request) bool { return r.Context().Value(anonymousKey{}) != nil }

// redactDetails leaves out the details, which may hold addresses, users and the errors of
// databases.
func redactDetails(checks []Check) []Check {
	checks = slices.Clone(checks)
	for i := range checks {
		if checks[i].Detail != "" {
			checks[i].Detail = "details need a client certificate"
		}
	}
	return checks
}
