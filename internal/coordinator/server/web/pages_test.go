package web_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/grpc/peer"

	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
)

// TestPagesAreForTheirOwnAddress: a site whose name leads here can neither read a page nor send a
// form, and the refusal has the address that works.
func TestPagesAreForTheirOwnAddress(t *testing.T) {
	page := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p, _ := peer.FromContext(r.Context())
		fmt.Fprint(w, "page for ", p.Addr)
	})
	plain := httptest.NewServer(web.Pages(page, web.Options{}))
	defer plain.Close()
	secure := httptest.NewServer(web.Pages(page, web.Options{TLS: true}))
	defer secure.Close()
	for _, c := range []struct {
		at                   *httptest.Server
		method, host, origin string
		code                 int
		says                 string
	}{
		{plain, http.MethodGet, "", "", 200, "page for 127.0.0.1:"},
		{plain, http.MethodGet, "localhost:7441", "", 200, "page for"},
		{plain, http.MethodGet, "[::1]:7441", "", 200, "page for"},
		{plain, http.MethodGet, "elsewhere.example", "", 403, ": " + plain.URL + "/x"},
		{plain, http.MethodPost, "elsewhere.example", "http://elsewhere.example", 403, ""},
		{plain, http.MethodPost, "localhost", "http://elsewhere.example", 403, ""},
		{plain, http.MethodPost, "localhost", "http://localhost", 200, "page for"},
		{secure, http.MethodGet, "g1.example", "", 200, "page for"},
		{secure, http.MethodPost, "g1.example", "https://elsewhere.example", 403, ""},
	} {
		r, err := http.NewRequestWithContext(t.Context(), c.method, c.at.URL+"/x", http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		if r.Host = c.host; c.origin != "" {
			r.Header.Set("Origin", c.origin)
		}
		if code, body := do(t, c.at, r); code != c.code || !strings.Contains(body, c.says) {
			t.Errorf("%s %s from %q: %d %q", c.method, c.host, c.origin, code, body)
		}
	}
}
