package httptx

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/callfields"
	"github.com/gavel-tx/gavel/txn"
)

// Handler returns a handler that runs next in the caller's transaction. Work done with the
// request's context is prepared before the response is sent, or before a streamed response ends. A
// status of 400 or above rolls the work back, even if it is written after next has returned. If
// next calls InTx, it must use c, and c must use the same coordinator as the callers. The package
// documentation covers frameworks.
func Handler(c *client.Client, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = Serve(c, w, r, func(w http.ResponseWriter, r *http.Request) error {
			next.ServeHTTP(w, r)
			return nil
		})
	})
}

// Middleware returns [Handler] as a middleware for routers such as chi.
func Middleware(c *client.Client) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler { return Handler(c, next) }
}

// Serve is for middlewares of frameworks whose handlers return errors, or record them. It calls
// next, which is the rest of the framework's chain, and returns its error. The writer and the
// request for next take the place of the framework's own until Serve has returned; see the package
// comment.
//
// An error from next rolls the work back. A buffered response with a status below 400 is then
// discarded, so the framework can write its usual error response. If the transaction headers are
// invalid, Serve responds with 400 and returns an error without calling next.
func Serve(
	c *client.Client, w http.ResponseWriter, r *http.Request,
	next func(http.ResponseWriter, *http.Request) error,
) error {
	tx, err := callfields.Parse(r.Header.Values(idKey), r.Header.Values(deadlineKey))
	switch {
	case err != nil:
		err = fmt.Errorf("httptx: %w", err)
		http.Error(w, err.Error(), http.StatusBadRequest)
		return err
	case tx == nil:
		return next(w, r)
	case hasOuterServe(w, tx.ID):
		return serveNested(w, r, next)
	}
	a := &responseBuffer{w: w, id: tx.ID, avoidsTrailer: r.Header.Get(votesInKey) == "header"}
	defer a.abortIfUnfinished()
	var handlerErr error
	votes, err := c.TakePart(r.Context(), tx.ID, tx.Remaining, func(ctx context.Context) error {
		inner := r.WithContext(ctx)
		handlerErr = next(a.handlerWriter(), inner)
		r.Pattern = inner.Pattern // Outer handlers count requests by pattern.
		if handlerErr != nil {
			return handlerErr
		}
		return a.handlerError()
	})
	if err == nil && len(votes) == 0 && a.code == 0 && !isFromNetHTTP(r) {
		err = errEmptyHandler
	}
	a.finish(votes, err, handlerErr)
	return handlerErr
}

// serveNested runs next inside an outer Serve. It fails the transaction on an error or panic, which
// the framework would hide from the outer Serve if the handler had already responded.
func serveNested(
	w http.ResponseWriter, r *http.Request, next func(http.ResponseWriter, *http.Request) error,
) error {
	err := errPanic
	defer func() {
		if err != nil {
			client.Fail(r.Context(), err)
		}
	}()
	err = next(w, r)
	return err
}

var errPanic = errors.New("httptx: the handler panicked")

// hasOuterServe reports whether an outer Serve already handles this request and sends its votes.
func hasOuterServe(w http.ResponseWriter, id txn.ID) bool {
	for {
		switch outer := w.(type) {
		case interface{ isServing(txn.ID) bool }:
			return outer.isServing(id)
		case interface{ Unwrap() http.ResponseWriter }:
			w = outer.Unwrap()
		default:
			return false
		}
	}
}

// errEmptyHandler refuses a handler that has done nothing at all.
var errEmptyHandler = errors.New(
	"httptx: the handler returned without any work and without an answer; " +
		"a framework such as fiber may call the real handler later, outside of the transaction: " +
		"convert httptx.Handler together with the handler inside it, or write a status")

// isFromNetHTTP reports whether a server like net/http's created the request. Such a server's
// handler has finished when it returns. Other adaptors may run the handler after the middleware.
func isFromNetHTTP(r *http.Request) bool {
	return r.Context().Value(http.LocalAddrContextKey) != nil
}

// statusOf is the status for the caller of a service whose work cannot commit.
func statusOf(err error) int {
	if callfields.IsUnavailable(err) {
		return http.StatusServiceUnavailable
	}
	return http.StatusConflict
}
