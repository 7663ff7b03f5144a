//go:build integration || soak

package libraries_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"
	chimiddleware "github.com/go-chi/chi/v5/middleware"
	echo4 "github.com/labstack/echo/v4"
	echo4middleware "github.com/labstack/echo/v4/middleware"
	"github.com/labstack/echo/v5"
	echomiddleware "github.com/labstack/echo/v5/middleware"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/httptx"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// visit is a request in the hands of a handler.
type visit struct {
	context context.Context
	writer  http.ResponseWriter
	// status sets a status, and says answers with a text, as the users of the framework do it.
	status func(code int)
	says   func(code int)
}

// handler returns its error to frameworks that take one. With gin it attaches the error, and with
// the others it answers 500.
type handler func(v visit) error

func (h handler) inEcho(e *echo.Context) error {
	return h(visit{e.Request().Context(), e.Response(), e.Response().WriteHeader,
		func(code int) { _ = e.String(code, "said") }})
}

func (h handler) inEcho4(e echo4.Context) error {
	return h(visit{e.Request().Context(), e.Response(), e.Response().WriteHeader,
		func(code int) { _ = e.String(code, "said") }})
}

func (h handler) inGin(g *gin.Context) {
	err := h(visit{g.Request.Context(), g.Writer, g.Status,
		func(code int) { g.String(code, "said") }})
	if err != nil {
		_ = g.Error(err)
	}
}

// ServeHTTP is for net/http and chi.
func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	err := h(visit{r.Context(), w, w.WriteHeader, func(code int) {
		w.WriteHeader(code)
		_, _ = io.WriteString(w, "said")
	}})
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

// mount puts a handler into a framework.
type mount func(handler) http.Handler

func inEcho(use ...echo.MiddlewareFunc) mount {
	return func(h handler) http.Handler {
		e := echo.New()
		e.Logger = slog.New(slog.DiscardHandler)
		e.Use(use...)
		e.POST("/", h.inEcho)
		return e
	}
}

func inEcho4(use ...echo4.MiddlewareFunc) mount {
	return func(h handler) http.Handler {
		e := echo4.New()
		e.Logger.SetOutput(io.Discard)
		e.Use(use...)
		e.POST("/", h.inEcho4)
		return e
	}
}

// newGin is an Engine that does not print its routes.
func newGin() *gin.Engine {
	gin.SetMode(gin.ReleaseMode)
	return gin.New()
}

func inGin(use ...gin.HandlerFunc) mount {
	return func(h handler) http.Handler {
		g := newGin()
		g.Use(use...)
		g.POST("/", h.inGin)
		return g
	}
}

func inChi(use ...func(http.Handler) http.Handler) mount {
	return func(h handler) http.Handler {
		r := chi.NewRouter()
		r.Use(use...)
		r.Post("/", h.ServeHTTP)
		return r
	}
}

// around is httptx.Handler around everything.
func around(c *client.Client, m mount) mount {
	return func(h handler) http.Handler { return httptx.Handler(c, m(h)) }
}

// endsChain has a middleware do the work, which then ends the chain.
func endsChain(tx gin.HandlerFunc) mount {
	return func(h handler) http.Handler {
		ends := func(g *gin.Context) {
			h.inGin(g)
			g.Abort()
		}
		return inGin(tx, ends)(func(visit) error { return errors.New("it was called anyway") })
	}
}

// answersErrors is a middleware of gin as its manual has it for errors that handlers attach.
func answersErrors(g *gin.Context) {
	g.Next()
	if len(g.Errors) > 0 && !g.Writer.Written() {
		g.JSON(http.StatusInternalServerError, gin.H{"error": g.Errors.Last().Error()})
	}
}

// hidesErrors answers errors of handlers in echo as if they were none.
func hidesErrors(next echo.HandlerFunc) echo.HandlerFunc {
	return func(e *echo.Context) error {
		if err := next(e); err != nil {
			return e.JSON(http.StatusOK, map[string]string{"error": err.Error()})
		}
		return nil
	}
}

// mounts are frameworks with the middleware of httptx in all places that a user may choose, and
// with the handlers of panics and errors that come with the framework.
func mounts(c *client.Client) map[string]mount {
	tx := httptx.Middleware(c)
	recovery := gin.CustomRecoveryWithWriter(io.Discard, func(g *gin.Context, _ any) {
		g.AbortWithStatus(http.StatusInternalServerError)
	})
	chiRecovery := func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r = chimiddleware.WithLogEntry(r, silent{})
			chimiddleware.Recoverer(next).ServeHTTP(w, r)
		})
	}
	returnsPanics := echo4middleware.RecoverWithConfig(
		echo4middleware.RecoverConfig{DisableErrorHandler: true})
	return map[string]mount{
		"net/http":                       around(c, func(h handler) http.Handler { return h }),
		"chi":                            inChi(tx),
		"chi, panics outside":            inChi(chiRecovery, tx),
		"chi, panics inside":             inChi(tx, chiRecovery),
		"chi, compressed outside":        inChi(chimiddleware.Compress(5), tx),
		"chi, compressed inside":         inChi(tx, chimiddleware.Compress(5)),
		"echo, compressed outside":       inEcho(echomiddleware.Gzip(), echoTx(c)),
		"echo, compressed inside":        inEcho(echoTx(c), echomiddleware.Gzip()),
		"echo":                           inEcho(echoTx(c)),
		"echo, panics outside":           inEcho(echomiddleware.Recover(), echoTx(c)),
		"echo, panics inside":            inEcho(echoTx(c), echomiddleware.Recover()),
		"echo, errors hidden outside":    inEcho(hidesErrors, echomiddleware.Recover(), echoTx(c)),
		"echo, around and inside":        around(c, inEcho(echomiddleware.Recover(), echoTx(c))),
		"echo v4, panics outside":        inEcho4(echo4middleware.Recover(), echo4Tx(c)),
		"echo v4, panics inside":         inEcho4(echo4Tx(c), returnsPanics),
		"gin":                            inGin(ginTx(c)),
		"gin, panics and errors outside": inGin(recovery, answersErrors, ginTx(c)),
		"gin, panics and errors inside":  inGin(ginTx(c), recovery, answersErrors),
		"gin, the chain is ended":        endsChain(ginTx(c)),
		"gin, around and inside":         around(c, inGin(recovery, ginTx(c), answersErrors)),
	}
}

// silent is a log entry that says nothing about panics.
type silent struct{}

func (silent) Write(int, int, http.Header, time.Duration, any) {}
func (silent) Panic(any, []byte)                               {}

var errShut = errors.New("the shop is shut")

// deeds are what handlers do when they have paid, and whether it may commit.
func deeds() map[string]struct {
	do   handler
	fine bool
} {
	flushes := func(v visit) error {
		v.says(http.StatusOK)
		return http.NewResponseController(v.writer).Flush()
	}
	type deed = struct {
		do   handler
		fine bool
	}
	return map[string]deed{
		"answers":       {func(v visit) error { v.says(http.StatusCreated); return nil }, true},
		"says nothing":  {func(visit) error { return nil }, true},
		"has a status":  {func(v visit) error { v.status(http.StatusNoContent); return nil }, true},
		"streams":       {flushes, true},
		"refuses":       {func(v visit) error { v.says(http.StatusConflict); return nil }, false},
		"has a refusal": {func(v visit) error { v.status(http.StatusConflict); return nil }, false},
		"fails":         {func(visit) error { return errShut }, false},
		"fails after its status": {func(v visit) error {
			v.status(http.StatusOK)
			return errShut
		}, false},
		"fails after its answer": {func(v visit) error {
			v.says(http.StatusOK)
			return errShut
		}, false},
		"fails in its stream": {func(v visit) error {
			return errors.Join(flushes(v), errShut)
		}, false},
		"panics": {func(visit) error { panic(errShut) }, false},
		"panics after its answer": {func(v visit) error {
			v.says(http.StatusOK)
			panic(errShut)
		}, false},
		"panics in its stream": {func(v visit) error {
			panic(errors.Join(flushes(v), errShut))
		}, false},
		"wants the connection": {func(v visit) error {
			_, _, _ = http.NewResponseController(v.writer).Hijack()
			return nil
		}, false},
	}
}

// TestFrameworks runs each framework without other middleware.
func TestFrameworks(t *testing.T) { checkMounts(t, false) }

// checkMounts: whatever a handler does, and wherever the middleware is, the work commits only if
// the caller gets a success, and a success is never rolled back.
func checkMounts(t *testing.T, withOtherMiddleware bool) {
	w := banktest.New(t)
	db := pgxtx.New("bank_b", banktest.Pool(t, banktest.B))
	web := &http.Client{Transport: httptx.Transport(&http.Transport{})}
	t.Cleanup(web.CloseIdleConnections)
	for framework, mount := range mounts(client.New(w.Coord)) {
		if strings.Contains(framework, ",") != withOtherMiddleware {
			continue
		}
		for name, deed := range deeds() {
			t.Run(framework+": "+name, func(t *testing.T) {
				url := listen(t, mount(func(v visit) error {
					if _, err := db.Exec(v.context, banktest.Credit, 30); err != nil {
						return err
					}
					return deed.do(v)
				}))
				w.CheckTransfer(t, deed.fine, func(ctx context.Context) error {
					code, err := post(ctx, web, url)
					if fine := err == nil && code < http.StatusBadRequest; fine != deed.fine {
						t.Errorf("the caller gets %d, %v", code, err)
					}
					return w.Debit(ctx)
				})
			})
		}
	}
}

// TestFrameworkTimeouts: the context of a handler ends before the handler does.
func TestFrameworkTimeouts(t *testing.T) {
	const limit = 20 * time.Millisecond
	w := banktest.New(t)
	c := client.New(w.Coord)
	db := pgxtx.New("bank_b", banktest.Pool(t, banktest.B))
	web := &http.Client{Transport: httptx.Transport(&http.Transport{})}
	t.Cleanup(web.CloseIdleConnections)
	for name, mount := range map[string]mount{
		"chi, outside":  inChi(chimiddleware.Timeout(limit), httptx.Middleware(c)),
		"chi, inside":   inChi(httptx.Middleware(c), chimiddleware.Timeout(limit)),
		"echo, outside": inEcho(echomiddleware.ContextTimeout(limit), echoTx(c)),
		"echo, inside":  inEcho(echoTx(c), echomiddleware.ContextTimeout(limit)),
		"gin, around": func(h handler) http.Handler {
			return http.TimeoutHandler(inGin(ginTx(c))(h), limit, "too late")
		},
	} {
		t.Run(name, func(t *testing.T) {
			url := listen(t, mount(func(v visit) error {
				_, _ = db.Exec(v.context, banktest.Credit, 30)
				<-v.context.Done()
				return v.context.Err()
			}))
			w.CheckTransfer(t, false, func(ctx context.Context) error {
				if code, err := post(ctx, web, url); err == nil && code < http.StatusBadRequest {
					t.Errorf("the caller gets %d", code)
				}
				return w.Debit(ctx)
			})
		})
	}
}

// TestFrameworksRefuseNonsense: no handler runs for a request that names two transactions.
func TestFrameworksRefuseNonsense(t *testing.T) {
	w := banktest.New(t)
	for name, mount := range mounts(client.New(w.Coord)) {
		t.Run(name, func(t *testing.T) {
			called := false
			url := listen(t, mount(func(visit) error { called = true; return nil }))
			r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, http.NoBody)
			if err != nil {
				t.Fatal(err)
			}
			r.Header["Gavel-Transaction-Id"] = []string{"one", "two"}
			answer, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			text, err := io.ReadAll(answer.Body)
			if err := errors.Join(err, answer.Body.Close()); err != nil || called ||
				answer.StatusCode != http.StatusBadRequest ||
				!strings.Contains(string(text), "2 different values") {
				t.Errorf("called %v, %s %q, error %v", called, answer.Status, text, err)
			}
		})
	}
}

func listen(t testing.TB, h http.Handler) string {
	srv := httptest.NewUnstartedServer(h)
	srv.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	srv.Start()
	t.Cleanup(srv.Close)
	return srv.URL
}

// post makes a request, and reads all of its answer.
func post(ctx context.Context, web *http.Client, url string) (int, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, http.NoBody)
	if err != nil {
		return 0, err
	}
	answer, err := web.Do(r)
	if err != nil {
		return 0, err
	}
	_, err = io.Copy(io.Discard, answer.Body)
	return answer.StatusCode, errors.Join(err, answer.Body.Close())
}
