//go:build integration || soak

package console_test

import (
	"context"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// markup is text that would do harm in a page that did not escape it.
const markup = `<script>alert("x")</script>`

// visitor makes requests as a browser does.
type visitor struct {
	t *testing.T
	// addr is the HTTP address of a coordinator, and headers are names and values.
	addr    string
	headers []string
}

// response is a page. Its text has no tags, and single spaces between words.
type response struct {
	code       int
	body, text string
}

var tags = regexp.MustCompile(`<[^>]*>`)

// request posts a form, or gets a page if the form is nil.
func (v visitor) request(path string, form url.Values) response {
	v.t.Helper()
	method := http.MethodGet
	if form != nil {
		method = http.MethodPost
	}
	r, err := http.NewRequestWithContext(v.t.Context(), method, "http://"+v.addr+path,
		strings.NewReader(form.Encode()))
	if err != nil {
		v.t.Fatal(err)
	}
	r.Close = true
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(v.headers); i += 2 {
		r.Header.Set(v.headers[i], v.headers[i+1])
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		v.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		v.t.Fatal(err)
	}
	// Each secret of these tests has "hush" in it.
	if strings.Contains(string(body), "hush") || strings.Contains(string(body), markup) {
		v.t.Errorf("%s shows a secret, or takes text for HTML:\n%s", path, body)
	}
	text := html.UnescapeString(tags.ReplaceAllString(string(body), " "))
	return response{resp.StatusCode, string(body), strings.Join(strings.Fields(text), " ")}
}

// await gets a page until it has all the texts. A page does not wait long for a slow database.
func (v visitor) await(path string, texts ...string) (r response) {
	v.t.Helper()
	missing := ""
	defer func() {
		if missing != "" {
			v.t.Logf("%s does not say %q: %s", path, missing, r.text)
		}
	}()
	clitest.Eventually(v.t, "the texts of "+path, func() bool {
		r, missing = v.request(path, nil), ""
		for _, text := range texts {
			if !strings.Contains(r.text, text) {
				missing = text
			}
		}
		return missing == ""
	})
	return r
}

// post sends a form, and checks the response. An act whose record is late counts as done.
func (v visitor) post(path string, form url.Values, code int, text string) {
	v.t.Helper()
	r := v.request(path, form)
	if code == http.StatusOK && r.code == http.StatusAccepted {
		return
	}
	if r.code != code || !strings.Contains(r.text, text) {
		v.t.Errorf("%s %v: want %d and %q, got %d: %s", path, form, code, text, r.code, r.text)
	}
}

// makeOutbox makes a database with an outbox, and returns its value for --resource. The messages 1
// to 3 of the topic paid and 4 of shipped are dead, 5 of paid fails, and 6 of billed only waits.
func makeOutbox(t *testing.T, srv *pghost.Server, name string) string {
	t.Helper()
	rig.New(t, rig.Config{Databases: []rig.DatabaseConfig{{Database: name, Server: srv}}})
	testdb.Exec(t, srv, name, `
		INSERT INTO gavel.message (topic, key, payload, headers)
			SELECT topic, key, 'hush', '{"hush": "hush"}' FROM (VALUES ('paid', '`+markup+`'),
				('paid', repeat('k', 1024)), ('paid', NULL), ('shipped', 'order-1041'),
				('paid', 'bob'), ('billed', 'carol')) AS m (topic, key);
		UPDATE gavel.message SET attempts = 8, refusals = 8, dead = now(),
			error = 'the server answered 422 Unprocessable Entity' WHERE id <= 4;
		UPDATE gavel.message SET attempts = 3, error = 'no route to `+markup+`',
			next = now() + interval '59 minutes', written = now() - interval '3 days 1 hour'
			WHERE id = 5`)
	return name + "=" + clitest.URLAs(srv, "gavel", name)
}

// holdLock takes a lock for an hour, and lets a caller with each further label wait for it.
func holdLock(t *testing.T, s *clitest.Server, name, label string, waiters ...string) {
	t.Helper()
	c, err := remote.Dial(s.GRPC)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		wg.Wait()
		_ = c.Close()
	})
	request := func(n int, label string) txn.LockRequest {
		return txn.LockRequest{Name: name, Session: fmt.Sprint("hush-hush-hush-hush-", n),
			Label: label, TTL: time.Hour, Wait: time.Hour}
	}
	if _, err := c.AcquireLock(ctx, request(0, label)); err != nil {
		t.Fatal(err)
	}
	for i, label := range waiters {
		wg.Go(func() { _, _ = c.AcquireLock(ctx, request(i+1, label)) })
		visitor{t: t, addr: s.HTTP}.await("/console/locks?prefix="+url.QueryEscape(name),
			label+" has waited for")
	}
}
