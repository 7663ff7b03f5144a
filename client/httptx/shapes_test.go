//go:build integration || soak

package httptx_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/httptx"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// silent pays 30 to bob, and writes nothing about it.
func silent(db *pgxtx.DB) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		credits(db)(discarded{w}, r)
	}
}

// then is a framework that calls next and goes on when it has returned.
func then(f func(http.ResponseWriter)) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			next.ServeHTTP(w, r)
			f(w)
		})
	}
}

// TestAStatusThatIsWrittenLater: what is written when httptx.Handler has returned is the answer if
// its handler wrote none. Without any, net/http says 200.
func TestAStatusThatIsWrittenLater(t *testing.T) {
	status := func(code int) func(http.Handler) http.Handler {
		return then(func(w http.ResponseWriter) { w.WriteHeader(code) })
	}
	w := banktest.New(t)
	b := bankB(t)
	for name, tc := range map[string]struct {
		around func(http.Handler) http.Handler
		code   int
	}{
		"by net/http":              {nil, http.StatusOK},
		"by a framework":           {status(http.StatusCreated), http.StatusCreated},
		"by a framework, an error": {status(http.StatusConflict), http.StatusConflict},
	} {
		t.Run(name, func(t *testing.T) {
			url := serveHTTP(w, silent(b), tc.around)
			w.CheckTransfer(t, tc.code < 400, func(ctx context.Context) error {
				answer, _, err := transferByHTTP(ctx, w, url)
				if err != nil || answer.StatusCode != tc.code {
					t.Errorf("%v, error %v", answer, err)
				}
				return swallowed(err)
			})
		})
	}
}

// envelope makes every answer a 200, and is one of those who tell a failure in the body.
type envelope struct{ http.ResponseWriter }

func (e envelope) WriteHeader(int) { e.ResponseWriter.WriteHeader(http.StatusOK) }

// elsewhere serves requests as an adaptor does whose server is not in the manner of net/http: it
// knows nothing of a server, and copies the answer in the end.
func elsewhere(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rec := httptest.NewRecorder()
		h.ServeHTTP(rec, r.WithContext(onlyEnds{r.Context()}))
		for k, v := range rec.Header() {
			w.Header()[k] = v
		}
		w.WriteHeader(rec.Code)
		_, _ = w.Write(rec.Body.Bytes())
	})
}

// onlyEnds is a context that has no values.
type onlyEnds struct{ context.Context }

func (onlyEnds) Value(any) any { return nil }

// A server of another kind may still have a handler that writes nothing.
func TestAnAdaptorOfAnotherServer(t *testing.T) {
	w := banktest.New(t)
	b := bankB(t)
	for name, tc := range map[string]struct {
		handle func(*pgxtx.DB) http.HandlerFunc
		says   string
	}{
		"it works and answers": {credits, ""},
		"it works":             {silent, ""},
		"it is called later on": {func(*pgxtx.DB) http.HandlerFunc { return nothing },
			"call the real handler later"},
	} {
		t.Run(name, func(t *testing.T) {
			url := serveHTTP(w, tc.handle(b), elsewhere)
			w.CheckTransfer(t, tc.says == "", func(ctx context.Context) error {
				_, text, err := transferByHTTP(ctx, w, url)
				if !strings.Contains(text, tc.says) {
					t.Errorf("the answer is %q", text)
				}
				return err
			})
		})
	}
}

func nothing(http.ResponseWriter, *http.Request) {}

// handsOn has another service credit bob, at length, and then does what is left to do.
func handsOn(
	w *banktest.World, db *pgxtx.DB, by http.RoundTripper, last func(*http.Request),
) http.HandlerFunc {
	next, err := url.Parse(serveHTTP(w, answersLong(credits(db)), nil))
	if err != nil {
		w.T.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(next)
	proxy.Transport = by
	return func(w http.ResponseWriter, r *http.Request) {
		proxy.ServeHTTP(w, r)
		last(r)
	}
}

func fails(r *http.Request)  { client.Fail(r.Context(), errors.New("no")) }
func panics(r *http.Request) { panic("oops") }

// Votes are those of httptx.Handler, whatever its handler copies, and a refusal has none that could
// be taken for a Yes.
func TestARefusalThatIsHidden(t *testing.T) {
	w := banktest.New(t)
	b := bankB(t)
	for name, tc := range map[string]struct {
		handle http.HandlerFunc
		around func(http.Handler) http.Handler
	}{
		"it is called 200": {func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "no", http.StatusConflict)
		}, func(h http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				h.ServeHTTP(envelope{w}, r)
			})
		}},
		"a connection is not to be had": {func(w http.ResponseWriter, r *http.Request) {
			silent(b)(w, r)
			_, _, _ = http.NewResponseController(w).Hijack()
		}, nil},
		"behind the votes of another service": {handsOn(w, b, nil, fails), nil},
		"a panic behind them":                 {handsOn(w, b, nil, panics), recovers},
	} {
		t.Run(name, func(t *testing.T) {
			web, url := serveHTTPS(w, t, tc.handle, tc.around)
			w.CheckTransfer(t, false, func(ctx context.Context) error {
				_, _, err := callBy(ctx, web, http.MethodPost, url)
				return errors.Join(w.Debit(ctx), swallowed(err))
			})
		})
	}
}

// A proxy takes part if its own requests take the transaction along.
func TestAReverseProxy(t *testing.T) {
	w := banktest.New(t)
	url := serveHTTP(w, handsOn(w, bankB(t), httptx.Transport(nil), func(*http.Request) {}), nil)
	w.CheckTransfer(t, true, func(ctx context.Context) error {
		_, _, err := transferByHTTP(ctx, w, url)
		return err
	})
}

// TestATimeoutHandler: inside and outside, an answer that took too long is a 503.
func TestATimeoutHandler(t *testing.T) {
	limits := func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			// If the handler ends too, TimeoutHandler picks either answer at random.
			answered := make(chan struct{})
			defer close(answered)
			late := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				h.ServeHTTP(w, r)
				<-answered
			})
			http.TimeoutHandler(late, time.Nanosecond, "too long").ServeHTTP(w, r)
		})
	}
	waits := func(db *pgxtx.DB) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			credits(db)(w, r)
			<-r.Context().Done()
		}
	}
	w := banktest.New(t)
	b := bankB(t)
	for name, inside := range map[string]bool{"inside": true, "outside": false} {
		t.Run(name, func(t *testing.T) {
			h := http.Handler(waits(b))
			around := limits
			if inside {
				h, around = limits(h), nil
			}
			url := serveHTTP(w, h, around)
			w.CheckTransfer(t, false, func(ctx context.Context) error {
				answer, text, err := transferByHTTP(ctx, w, url)
				if err != nil || answer.StatusCode != http.StatusServiceUnavailable {
					t.Errorf("%q, error %v", text, err)
				}
				return swallowed(err)
			})
		})
	}
}
