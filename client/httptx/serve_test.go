//go:build integration || soak

package httptx_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/httptx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

var errShut = errors.New("the shop is shut")

// erring is a handler of a framework whose handlers return errors.
type erring func(http.ResponseWriter, *http.Request) error

// framework calls a handler by httptx.Serve. It answers errors that are returned, and panics,
// unless the answer is begun.
func framework(c *client.Client, h erring, answers int) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		begun := &first{ResponseWriter: w}
		defer func() {
			if recover() != nil && !begun.written {
				w.WriteHeader(answers)
			}
		}()
		if err := httptx.Serve(c, begun, r, h); err != nil && !begun.written {
			w.WriteHeader(answers)
		}
	})
}

// first notices that an answer is begun.
type first struct {
	http.ResponseWriter
	written bool
}

func (f *first) Unwrap() http.ResponseWriter { return f.ResponseWriter }

func (f *first) WriteHeader(code int) {
	f.written = true
	f.ResponseWriter.WriteHeader(code)
}

func (f *first) Write(b []byte) (int, error) {
	f.written = true
	return f.ResponseWriter.Write(b)
}

// TestReturnedErrorRollsBack: a handler has answered 200, and returns an error. The framework still
// answers it, and if it does not, the caller gets an error anyway.
func TestReturnedErrorRollsBack(t *testing.T) {
	w := banktest.New(t)
	b, c := bankB(t), client.New(w.Coord)
	fails := func(w http.ResponseWriter, r *http.Request) error {
		credits(b)(w, r)
		return errShut
	}
	idle := func(http.ResponseWriter, *http.Request) error { return errShut }
	panics := func(w http.ResponseWriter, r *http.Request) error {
		credits(b)(w, r)
		panic("oops")
	}
	for name, tc := range map[string]struct {
		service http.Handler
		code    int
		says    string
	}{
		"the framework answers": {framework(c, fails, http.StatusTeapot), 418, ""},
		"the framework says nothing": {framework(c, fails, http.StatusOK), 0,
			"the shop is shut"},
		"nothing was done": {framework(c, idle, http.StatusOK), 0, "makes a success of errors"},
		"within httptx.Handler": {httptx.Handler(c, framework(c, fails, 418)), 409,
			"the shop is shut"},
		"a panic": {framework(c, panics, http.StatusTeapot), 418, ""},
		"a panic within httptx.Handler": {httptx.Handler(c, framework(c, panics, 418)), 409,
			"panicked"},
		"a panic that is called a success": {framework(c, panics, http.StatusOK), 0,
			"without the votes"},
	} {
		t.Run(name, func(t *testing.T) {
			url := listenHTTP(w, tc.service)
			w.CheckTransfer(t, false, func(ctx context.Context) error {
				answer, text, err := transferByHTTP(ctx, w, url)
				if err != nil {
					answer, text = &http.Response{}, err.Error()
				}
				if answer.StatusCode != tc.code || !strings.Contains(text, tc.says) {
					t.Errorf("answer %d: %s", answer.StatusCode, text)
				}
				return swallowed(err)
			})
		})
	}
}

// later is a writer in the manner of gin: the status counts that is set last before the first byte.
type later struct {
	http.ResponseWriter
	status, size int
}

func (l *later) Status() int                       { return l.status }
func (l *later) Size() int                         { return l.size }
func (l *later) Written() bool                     { return l.size >= 0 }
func (l *later) WriteString(s string) (int, error) { return l.Write([]byte(s)) }
func (l *later) Pusher() http.Pusher               { return nil }
func (l *later) CloseNotify() <-chan bool          { return nil }
func (l *later) Flush()                            { l.WriteHeaderNow() }

func (l *later) Hijack() (net.Conn, *bufio.ReadWriter, error) { return nil, nil, errShut }

func (l *later) WriteHeader(code int) {
	if !l.Written() {
		l.status = code
	}
}

func (l *later) WriteHeaderNow() {
	if !l.Written() {
		l.size = 0
		l.ResponseWriter.WriteHeader(l.status)
	}
}

func (l *later) Write(b []byte) (int, error) {
	l.WriteHeaderNow()
	l.size += len(b)
	return l.ResponseWriter.Write(b)
}

// TestStatusThatIsReplaced: only the last status counts that a handler of gin sets before it
// writes.
func TestStatusThatIsReplaced(t *testing.T) {
	w := banktest.New(t)
	b, c := bankB(t), client.New(w.Coord)
	for name, tc := range map[string]struct {
		then func(http.ResponseWriter, *http.Request)
		code int
	}{
		"by a success": {func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusNotFound)
			w.WriteHeader(http.StatusCreated)
			_, _ = io.WriteString(w, "paid")
		}, http.StatusCreated},
		"by a refusal, without a text": {func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusCreated)
			w.WriteHeader(http.StatusNotFound)
		}, http.StatusNotFound},
		"too late": {func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, "paid")
			w.WriteHeader(http.StatusNotFound)
		}, http.StatusConflict},
	} {
		t.Run(name, func(t *testing.T) {
			url := listenHTTP(w, http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
				gin := &later{ResponseWriter: out, status: http.StatusOK, size: -1}
				defer gin.WriteHeaderNow()
				_ = httptx.Serve(c, gin, r, func(w http.ResponseWriter, r *http.Request) error {
					_, err := b.Exec(r.Context(), credit, 30)
					tc.then(w, r)
					return err
				})
			}))
			w.CheckTransfer(t, tc.code < 400, func(ctx context.Context) error {
				answer, text, err := transferByHTTP(ctx, w, url)
				if err != nil || answer.StatusCode != tc.code {
					t.Errorf("%v: %s, error %v", answer, text, err)
				}
				return err
			})
		})
	}
}

func TestCallerWithoutTrailersGetsVotesInHeader(t *testing.T) {
	w := banktest.New(t)
	askForHeader := func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.Header.Set("Gavel-Votes-In", "header")
			next.ServeHTTP(w, r)
		})
	}
	for size, wantHeader := range map[int]bool{16 << 20: true, 16<<20 + 1: false} {
		url := serveHTTP(w, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, err := w.Write(make([]byte, size))
			if err := errors.Join(err, http.NewResponseController(w).Flush()); err != nil {
				t.Error(err)
			}
		}), askForHeader)
		err := client.New(w.Coord).InTx(t.Context(), func(ctx context.Context) error {
			response, body, err := transferByHTTP(ctx, w, url)
			if err != nil {
				return err
			}
			if len(body) != size || (response.Header.Get("Gavel-Votes") != "") != wantHeader {
				t.Errorf("got %d of %d bytes, with the header %v", len(body), size, response.Header)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
