package serve

import (
	"context"
	"net/http"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/base/pause"
)

// A client whose call is refused can make the next one at once. Thousands of them in a loop would
// keep the processors from other clients. So beyond maxRefusalRate a second, the answers are held
// back for refusalDelay. Those to calls beyond the limit of [CallLimiter] are not: there is no room
// for them.
const (
	maxRefusalRate = 100
	refusalDelay   = time.Second
)

// throttleRefusal holds back the answer to a refused call, if its client has had too many.
func (c *CallLimiter) throttleRefusal(ctx context.Context, client string) {
	c.mu.Lock()
	if now := time.Now(); now.Sub(c.windowStart) >= time.Second {
		c.windowStart = now
		clear(c.recentRefusals)
	}
	c.recentRefusals[client]++
	exceeded := c.recentRefusals[client] > maxRefusalRate
	c.mu.Unlock()
	if exceeded {
		pause.For(ctx, refusalDelay)
	}
}

// isRefusal reports whether a call had no effect because of its client: it is not what it says, may
// not do that, or does too much.
func isRefusal(err error) bool {
	switch status.Code(err) {
	case codes.Unauthenticated, codes.PermissionDenied, codes.InvalidArgument,
		codes.ResourceExhausted:
		return true
	}
	return false
}

// statusRecorder notes the status of an answer.
type statusRecorder struct {
	http.ResponseWriter
	code int
}

// WriteHeader implements http.ResponseWriter.
func (w *statusRecorder) WriteHeader(code int) {
	w.code = code
	w.ResponseWriter.WriteHeader(code)
}

// Unwrap is for http.ResponseController.
func (w *statusRecorder) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *statusRecorder) isRefusal() bool {
	switch w.code {
	case http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden,
		http.StatusTooManyRequests:
		return true
	}
	return false
}
