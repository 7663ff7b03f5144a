package web

import (
	"encoding/json"
	"net/http"

	"connectrpc.com/connect"
)

// curlExample shows a request that is accepted.
const curlExample = "as in curl -H 'Content-Type: application/json' -d '{}' URL"

// explainRefusals adds a body to the two refusals that package connect sends without one.
//
// A request without the JSON content type is still rejected, although curl -d sends such requests.
// A cross-site form can send the same request, and old browsers omit the Origin header.
func explainRefusals(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(explainingWriter{w}, r)
	})
}

type explainingWriter struct{ http.ResponseWriter }

func (w explainingWriter) WriteHeader(status int) {
	var message string
	switch status {
	case http.StatusUnsupportedMediaType:
		message = "the request must have the content type application/json, " + curlExample
	case http.StatusMethodNotAllowed:
		message = "the request must be a POST, " + curlExample
	default:
		w.ResponseWriter.WriteHeader(status)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.ResponseWriter.WriteHeader(status)
	// A write error means that the client has disconnected.
	_ = json.NewEncoder(w).Encode(map[string]string{"code": connect.CodeInvalidArgument.String(),
		"message": message + "; nothing was changed"})
}

// Flush is needed by gRPC-Web, which does not look for Unwrap.
func (w explainingWriter) Flush() {
	_ = http.NewResponseController(w.ResponseWriter).Flush() // as above
}

func (w explainingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
