//go:build integration || soak

package operations_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/issuer/issuertest"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/txn"
)

// byToken sends a request with a token, and returns the status and the answer.
func byToken(t *testing.T, method, url, token, body string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+token)
	r.Header.Set("Content-Type", "application/json")
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// TestTokensOfAnIssuer: a coordinator that started before the issuer takes its tokens everywhere. A
// transaction belongs to the name, so a renewed token is as good as the first.
func TestTokensOfAnIssuer(t *testing.T) {
	t.Parallel()
	p := issuertest.Start(t, nil)
	p.Down.Store(true)
	access := filepath.Join(t.TempDir(), "access.yaml")
	text := fmt.Sprintf("principals:\n  oidc:ann: {role: client, resources: ['*']}\n"+
		"  oidc:bob: {role: client}\ngroups:\n  oidc:sre: {role: operator}\n"+
		"issuers:\n  - {url: %q, audience: [gavel, console], groups: groups}\n", p.URL)
	if err := os.WriteFile(access, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--access", access)
	const begin = "/gavel.v1.TransactionService/BeginTransaction"
	code, said := byToken(t, http.MethodPost, "http://"+s.HTTP+begin, p.Token(nil), "{}")
	if code != 503 || !strings.Contains(said, "cannot get the keys of "+p.URL) {
		t.Errorf("while the issuer is down: %d %s", code, said)
	}
	p.Down.Store(false)
	ann := atomic.Pointer[string]{}
	renew := func(claims issuertest.Claims) {
		token := p.Token(claims)
		ann.Store(&token)
	}
	renew(nil)
	c, err := remote.Dial(s.GRPC, remote.WithTokenSource(func(context.Context) (string, error) {
		return *ann.Load(), nil
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	request := txn.BeginRequest{Key: "order 7", Label: "order"}
	first, err := c.Begin(t.Context(), request) // repeated until the issuer is asked again
	if err != nil {
		t.Fatal(err)
	}
	renew(issuertest.Claims{"jti": "second"})
	bob, err := remote.Dial(s.GRPC, remote.WithToken(p.Token(issuertest.Claims{"sub": "bob"})))
	if err != nil {
		t.Fatal(err)
	}
	defer bob.Close()
	if _, err := bob.Rollback(t.Context(), first.ID, "mine"); txn.ReasonOf(err) !=
		txn.ReasonDenied {
		t.Errorf("another user rolls back: %v", err)
	}
	if r, err := c.Commit(t.Context(), txn.CommitRequest{ID: first.ID}); err != nil ||
		r.Outcome != txn.OutcomeCommitted {
		t.Errorf("the owner commits with a new token: %+v, %v", r, err)
	}
	renew(issuertest.Claims{"jti": "third"})
	if b, err := c.Begin(t.Context(), request); err != nil || b.Existing == nil ||
		b.Existing.ID != first.ID {
		t.Errorf("the same request with a new token: %+v, %v; the first was %s", b, err, first.ID)
	}
	operates(t, s, p)
	if r := s.Stop(t); strings.Contains(r.Out+r.Err, *ann.Load()) {
		t.Error("the log has a token")
	}
}

// operates looks at the console and uses a command as a member of a group of operators.
func operates(t *testing.T, s *clitest.Server, p *issuertest.Provider) {
	t.Helper()
	sre := issuertest.Claims{"sub": "joe", "aud": "console", "groups": []string{"sre"}}
	page := "http://" + s.HTTP + "/console/"
	if code, said := byToken(t, http.MethodGet, page, p.Token(sre), ""); code != 200 {
		t.Errorf("the console: %d %s", code, said)
	}
	sre["exp"] = 1
	code, said := byToken(t, http.MethodGet, page, p.Token(sre), "")
	if code != 403 || !strings.Contains(said, "The token expired at 1970-01-01T00:00:01Z") {
		t.Errorf("the console with an old token: %d %s", code, said)
	}
	delete(sre, "exp")
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte(p.Token(sre)+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	clitest.Run(t, "resource", "ls", "--coordinator", s.GRPC, "--token", "file:"+file).
		Want(t, exit.OK)
}
