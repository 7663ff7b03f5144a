//go:build soak

package issuer_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/issuer/issuertest"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/browser"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// TestBrowserBehindAProxy: an operator opens the console through oauth2-proxy, as
// docs/operations/oidc.md sets it up, is signed in at the provider, and rolls a transaction back.
func TestBrowserBehindAProxy(t *testing.T) {
	b, dir := browser.Install(t), testmain.Tool(t, "oauth2-proxy")
	p := issuertest.Start(t, issuertest.Claims{"aud": "console", "email": "joe@example.org",
		"email_verified": true, "groups": []string{"sre"}})
	access := filepath.Join(t.TempDir(), "access.yaml")
	text := fmt.Sprintf("principals:\n  oidc:shop: {role: client}\ngroups:\n"+
		"  oidc:sre: {role: operator}\nissuers:\n"+
		"  - {url: %q, audience: [gavel, console], groups: groups}\n", p.URL)
	if err := os.WriteFile(access, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	certs := filepath.Join(t.TempDir(), "certs")
	clitest.Run(t, "init", "certs", certs).Want(t, exit.OK)
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--access", access, "--tls",
		filepath.Join(certs, "coordinator"))
	authority := filepath.Join(certs, "operator", "ca.pem")
	c, err := remote.Dial(s.GRPC, remote.WithTLS(transport.TLS{CA: authority}),
		remote.WithToken(p.Token(issuertest.Claims{"sub": "shop"})))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	// The transaction must stay open while the browser starts.
	request := txn.BeginRequest{Label: "order", Timeout: 5 * testmain.Timeout}
	begun, err := c.Begin(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("LOGIN", p.URL)
	t.Setenv("SSL_CERT_FILE", authority)
	b.Look(t, "act", proxy(t, filepath.Join(dir, "bin", "oauth2-proxy"), p.URL, s.HTTP),
		"/console/transactions/"+begun.ID.String())
}

// proxy runs oauth2-proxy in front of a coordinator, and returns its URL.
func proxy(t *testing.T, program, issuer, coordinator string) string {
	t.Helper()
	address := testmain.ReservedAddr(t)
	cmd := exec.Command(program, "--provider=oidc", "--oidc-issuer-url="+issuer,
		"--client-id=console", "--client-secret=secret", "--cookie-secret=0123456789abcdef",
		"--cookie-secure=false", "--email-domain=*", "--skip-provider-button",
		"--pass-authorization-header", "--upstream="+coordinator, "--http-address="+address)
	testproc.Start(t, cmd).AwaitListener(t, address)
	return "http://" + address
}
