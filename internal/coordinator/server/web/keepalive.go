package web

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"

	"connectrpc.com/connect"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
)

// callHeader has CLIENT/CALL: the id of a client, and its name for one attempt of a call. The
// response repeats the header. Only then does the client call KeepAlive, because an older
// coordinator lacks the method, and a proxy may remove the header.
const callHeader = "Gavel-Call"

// runningCalls lets a client distinguish a slow call from a dead connection. It has at most one
// entry for each request in progress.
type runningCalls struct {
	mu sync.Mutex
	// counts has the number of requests with each callHeader. A proxy may duplicate a request.
	counts map[string]int
}

func (c *runningCalls) track(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if id := r.Header.Get(callHeader); id != "" {
			w.Header().Set(callHeader, id)
			c.add(id, 1)
			defer c.add(id, -1)
		}
		next.ServeHTTP(w, r)
	})
}

func (c *runningCalls) add(id string, delta int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts[id] += delta; c.counts[id] == 0 {
		delete(c.counts, id)
	}
}

func (c *runningCalls) has(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts[id] > 0
}

type (
	keepAliveMethod = method[gavelv1.KeepAliveRequest, gavelv1.KeepAliveResponse]
	beginMethod     = method[gavelv1.BeginTransactionRequest, gavelv1.BeginTransactionResponse]
)

// reportAbsent adds the absent calls to a response. A standby refuses KeepAlive, so only the owner
// of the log reports calls as absent.
func (c *runningCalls) reportAbsent(keepAlive keepAliveMethod) keepAliveMethod {
	return func(
		ctx context.Context, r *gavelv1.KeepAliveRequest,
	) (*gavelv1.KeepAliveResponse, error) {
		absent := slices.DeleteFunc(r.GetCalls(), func(call string) bool {
			return c.has(r.GetClient() + "/" + call)
		})
		if len(absent) > 0 {
			r.Wait = nil
		}
		response, err := keepAlive(ctx, r)
		if err == nil {
			response.AbsentCalls = absent
		}
		return response, err
	}
}

// nameClient takes the client of a Begin from callHeader. An older coordinator would reject the
// request's field.
func nameClient(begin beginMethod) beginMethod {
	return func(
		ctx context.Context, r *gavelv1.BeginTransactionRequest,
	) (*gavelv1.BeginTransactionResponse, error) {
		if call, ok := connect.CallInfoForHandlerContext(ctx); ok && r.GetClient() == "" {
			r.Client, _, _ = strings.Cut(call.RequestHeader().Get(callHeader), "/")
		}
		return begin(ctx, r)
	}
}
