//go:build integration || soak

package initialize_test

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

func TestBrowserSignsInWithTheConsoleToken(t *testing.T) {
	s, addr := newSite(t, "10"), testmain.ReservedAddr(t)
	out := s.init(s.resource("orders"), "--application=app", "--grpc", testmain.ReservedAddr(t),
		"--http", addr, "--host=localhost", "--apply").Want(t, exit.OK, "console-token").Out
	startCoordinator(t, s.config)
	if strings.Contains(s.init("--apply").Want(t, exit.OK).Out, "console-token") {
		t.Error("a second run repeats how to sign in")
	}
	dir := filepath.Join(filepath.Dir(s.config), "secrets", "certs", "coordinator")
	file := filepath.Join(dir, "console-token")
	token := strings.TrimSpace(s.files()[file])
	if strings.Contains(out, token) {
		t.Errorf("the token is empty, or was printed: %q", token)
	}
	config, err := transport.ClientConfig(transport.TLS{CA: filepath.Join(dir, "ca.pem")})
	if err != nil {
		t.Fatal(err)
	}
	jar, _ := cookiejar.New(nil) // It cannot fail without options.
	browser := http.Client{Jar: jar,
		Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	want := func(request, form, text string) {
		t.Helper()
		method, path, _ := strings.Cut(request, " ")
		r, err := http.NewRequest(method, "https://"+addr+path, strings.NewReader(form))
		if err != nil {
			t.Fatal(err)
		}
		r.Header = http.Header{"Accept": {"text/html"},
			"Content-Type": {"application/x-www-form-urlencoded"}}
		if !strings.HasPrefix(path, "/console") && path != "/" {
			r.AddCookie(&http.Cookie{Name: "gavel_token", Value: token})
		}
		response, err := browser.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if body, err := io.ReadAll(response.Body); !strings.Contains(string(body), text) {
			t.Errorf("%s lacks %q: %s, %v", request, text, response.Status, err)
		}
		fingerprint := sha256.Sum256(response.TLS.PeerCertificates[0].Raw)
		if !strings.Contains(out, fmt.Sprintf("%x", fingerprint)) {
			t.Errorf("the fingerprint %x was not printed", fingerprint)
		}
	}
	const signIn, refused = "<h1>Sign in", "needs a client certificate"
	want("GET /", "", signIn)
	want("POST /console/login", "token=wrong", "The token is not valid")
	want("GET /console/resources", "", signIn)
	want("POST /console/login", "token="+token, "Sign out")
	want("GET /console/resources", "", "orders")
	want("POST /gavel.v1.AdminService/ListResources", "{}", refused)
	want("GET /debug/pprof/heap", "", refused)

	s.write(file, strings.ToLower(token))
	want("GET /console/audit", "", signIn)
	s.write(file, "\n")
	want("POST /console/login", "token=", "at least 20 characters")
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	want("GET /console/", "", refused)
}
