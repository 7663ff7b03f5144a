package issuer_test

import (
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/issuer"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/issuer/issuertest"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// enterPod sets the variables and files of a pod, and returns the directory of its service account.
func enterPod(t *testing.T, server, ca, token string) string {
	t.Helper()
	host, port, err := net.SplitHostPort(strings.TrimPrefix(server, "https://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("KUBERNETES_SERVICE_HOST", host)
	t.Setenv("KUBERNETES_SERVICE_PORT", port)
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "ca.crt"), ca)
	writeFile(t, filepath.Join(dir, "token"), token)
	return dir
}

// fakeCluster is an API server whose issuer, jwks_uri and redirects all name another server. That
// one has the same certificate, and fails the test if it gets a request.
type fakeCluster struct {
	config issuer.Config
	signer *issuertest.Provider
	// redirects makes it redirect the request for keys.
	redirects atomic.Bool
	// token is the one that it accepts.
	token atomic.Value
}

func startFakeCluster(t *testing.T) *fakeCluster {
	t.Helper()
	other := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("another host got a request for %s", r.URL)
	}))
	t.Cleanup(other.Close)
	c := &fakeCluster{signer: issuertest.Start(t, nil)}
	c.token.Store("first-secret")
	api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Authorization") != fmt.Sprint("Bearer ", c.token.Load()):
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path == "/.well-known/openid-configuration":
			fmt.Fprintf(w, `{"issuer": %q, "jwks_uri": %q}`, other.URL, other.URL+"/keys")
		case c.redirects.Load():
			http.Redirect(w, r, other.URL+"/keys", http.StatusFound)
		case r.URL.Path == "/openid/v1/jwks":
			r.URL.Path = "/keys"
			c.signer.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(api.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw})
	c.config = issuer.Config{URL: other.URL, Audience: []string{"gavel"},
		ServiceAccount: enterPod(t, api.URL, string(ca), "first-secret\n")}
	return c
}

func wantNoKeys(t *testing.T, c issuer.Config, says string) {
	t.Helper()
	err := newSet(t, c).Refresh(t.Context())
	if err == nil || !strings.Contains(err.Error(), says) ||
		strings.Contains(err.Error(), "-secret") {
		t.Errorf("%v, want %q without the token", err, says)
	}
}

// TestPodTokenReachesOnlyTheAPIServer: url, jwks_uri, redirects and other issuers do not get it.
func TestPodTokenReachesOnlyTheAPIServer(t *testing.T) {
	c := startFakeCluster(t)
	second := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("another issuer got the token")
		}
	}))
	defer second.Close()
	s := issuer.New(time.Now).With([]issuer.Config{c.config, {URL: second.URL, Prefix: "b:"}})
	if all := s.FetchStates(t.Context()); all[0].Keys != 1 {
		t.Errorf("%+v", all)
	}
	wantProof(t, s, c.signer.Token(object{"iss": c.config.URL}), "oidc:ann")

	wrong := c.config
	wrong.URL += "/other"
	wantNoKeys(t, wrong, fmt.Sprintf("the cluster's issuer is %q", c.config.URL))
	c.redirects.Store(true)
	wantNoKeys(t, c.config, "302 Found")
}

// TestPodTokenIsReadAgain: the kubelet replaces it, and the access file may name another.
func TestPodTokenIsReadAgain(t *testing.T) {
	c, at := startFakeCluster(t), &clock{}
	s := issuer.New(at.now).With([]issuer.Config{c.config})
	for _, token := range []string{"first-secret", "second-secret"} {
		c.token.Store(token)
		writeFile(t, filepath.Join(c.config.ServiceAccount, "token"), token)
		at.ahead += 11 * time.Minute
		if err := s.Refresh(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	c.config.ServiceAccount = t.TempDir()
	if err := s.With([]issuer.Config{c.config}).Refresh(t.Context()); err == nil {
		t.Error("the old directory is still in use")
	}
}

// TestIncompletePodIsExplained: each missing part is named.
func TestIncompletePodIsExplained(t *testing.T) {
	c := startFakeCluster(t).config
	token, ca := filepath.Join(c.ServiceAccount, "token"), filepath.Join(c.ServiceAccount, "ca.crt")
	certs := filepath.Join(t.TempDir(), "certs")
	clitest.Run(t, "init", "certs", certs).Want(t, exit.OK)
	if err := os.Rename(filepath.Join(certs, "app", "ca.pem"), ca); err != nil {
		t.Fatal(err)
	}
	wantNoKeys(t, c, "unknown authority")
	writeFile(t, ca, "")
	wantNoKeys(t, c, "ca.crt")
	writeFile(t, token, "\n")
	wantNoKeys(t, c, "token is empty")
	c.ServiceAccount = t.TempDir()
	wantNoKeys(t, c, "token: no such file")
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	wantNoKeys(t, c, "KUBERNETES_SERVICE_HOST")
}
