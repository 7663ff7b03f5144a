//go:build soak

package issuer_test

import (
	"encoding/json"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/issuer"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/txn"
)

// startKeycloak runs Keycloak with testdata/realm.json, and returns the URL of that realm.
func startKeycloak(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	languages.Output(t, "tar", "--extract", "--strip-components=1", "--directory", dir, "--file",
		filepath.Join(testmain.Tool(t, "keycloak"), "keycloak-quarkus-dist.tar.gz"))
	if err := os.CopyFS(filepath.Join(dir, "data", "import"), os.DirFS("testdata")); err != nil {
		t.Fatal(err)
	}
	address := testmain.ReservedAddr(t)
	host, port, _ := net.SplitHostPort(address)
	cmd := exec.Command(filepath.Join(dir, "bin", "kc.sh"), "start-dev", "--import-realm",
		"--db=dev-mem", "--http-host="+host, "--http-port="+port)
	// Keycloak looks for SSSD on the system's D-Bus, which a test must leave alone.
	cmd.Env = append(os.Environ(), "JAVA_OPTS_APPEND="+languages.QuickJVM,
		"DBUS_SYSTEM_BUS_ADDRESS=unix:path="+filepath.Join(dir, "no-bus"))
	run := testproc.Start(t, cmd)
	// On a busy machine, the start takes longer than testmain.Await waits.
	realm := "http://" + address + "/realms/corp"
	for tick := time.Tick(200 * time.Millisecond); ; {
		if newSet(t, issuer.Config{URL: realm}).Refresh(t.Context()) == nil {
			return realm
		}
		select {
		case <-tick:
		case <-run.Done():
			t.Fatal("Keycloak has ended")
		}
	}
}

type keycloakTokens struct {
	Access  string `json:"access_token"`
	ID      string `json:"id_token"`
	Refresh string `json:"refresh_token"`
}

func logIn(t *testing.T, realm, client, user string) (tokens keycloakTokens) {
	t.Helper()
	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	answer, err := web.PostForm(realm+"/protocol/openid-connect/token", url.Values{
		"grant_type": {"password"}, "scope": {"openid"}, "client_id": {client},
		"username": {user}, "password": {"secret"}})
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if err := json.NewDecoder(answer.Body).Decode(&tokens); err != nil || tokens.ID == "" {
		t.Fatalf("log in as %s: %s, %v", user, answer.Status, err)
	}
	return tokens
}

// TestKeycloakTokensProveNames uses a real Keycloak. Its client "plain" has the default settings,
// and "my.app" has the audience mapper that docs/operations/oidc.md asks for.
func TestKeycloakTokensProveNames(t *testing.T) {
	realm := startKeycloak(t)
	file := writeDocumented(t, "Keycloak", "https://login.example.org/realms/corp", realm)
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--access", file)
	ann, bob := logIn(t, realm, "my.app", "ann"), logIn(t, realm, "my.app", "bob")
	runAs(t, s, ann.Access).Want(t, exit.OK)
	wantDenied(t, runAs(t, s, bob.Access), "the groups in its token are: oidc:dev")
	wantDenied(t, runAs(t, s, ann.Refresh), "must be signed with a private key")
	wantDenied(t, runAs(t, s, logIn(t, realm, "plain", "ann").Access), "the token is for")

	set := func(audience, groups string) *issuer.Set {
		return issuer.New(time.Now).With([]issuer.Config{{URL: realm, Claim: "email",
			Audience: []string{audience}, Groups: groups}})
	}
	const name = "oidc:ann@example.org"
	wantProof(t, set("gavel", "resource_access.my.app.roles"), ann.Access, name, "oidc:payer")
	refused(t, set("gavel", ""), bob.Access, txn.ReasonUnauthenticated, "(email_verified)")
	// An ID token has roles only if a mapper adds them.
	wantProof(t, set("plain", "realm_access.roles"), logIn(t, realm, "plain", "ann").ID, name)
	wantProof(t, set("my.app", "realm_access.roles"), ann.ID, name, "oidc:sre")
}
