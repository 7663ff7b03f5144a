//go:build soak

package issuer_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/issuer"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/kubehost"
	"github.com/gavel-tx/gavel/txn"
)

const accounts = "/api/v1/namespaces/default/serviceaccounts"

func callCluster(t *testing.T, c *kubehost.Cluster, method, path, body string) []byte {
	t.Helper()
	answer, err := c.Call(t.Context(), method, path, body)
	if err != nil {
		t.Fatal(err)
	}
	return answer
}

// createAccount makes a service account, and returns a token of it for each list of audiences.
func createAccount(t *testing.T, c *kubehost.Cluster, name string, audiences ...string) []string {
	t.Helper()
	callCluster(t, c, http.MethodPost, accounts, `{"metadata": {"name": "`+name+`"}}`)
	tokens := make([]string, len(audiences))
	for i, list := range audiences {
		var made struct{ Status struct{ Token string } }
		answer := callCluster(t, c, http.MethodPost, accounts+"/"+name+"/token",
			`{"spec": {"audiences": `+list+`}}`)
		if err := json.Unmarshal(answer, &made); err != nil {
			t.Fatal(err)
		}
		tokens[i] = made.Status.Token
	}
	return tokens
}

// runAs runs a command that needs a viewer or an operator, with a token.
func runAs(t *testing.T, s *clitest.Server, token string) clitest.Result {
	t.Helper()
	file := filepath.Join(t.TempDir(), "token")
	writeFile(t, file, token)
	return clitest.Run(t, "resource", "ls", "--coordinator", s.GRPC, "--token", "file:"+file)
}

func wantDenied(t *testing.T, r clitest.Result, says string) {
	t.Helper()
	if r.Code == exit.OK || !strings.Contains(strings.Join(strings.Fields(r.Err), " "), says) {
		t.Errorf("%+v, want a refusal with %q", r, says)
	}
}

// writeDocumented writes the example under a heading of oidc.md to an access file.
// The other arguments are pairs of a text and its replacement.
func writeDocumented(t *testing.T, heading string, replacements ...string) string {
	t.Helper()
	page, err := os.ReadFile("../../../../../docs/operations/oidc.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(page), "### "+heading+"\n")
	_, text, _ = strings.Cut(text, "```yaml\n")
	text, _, _ = strings.Cut(text, "```")
	file := filepath.Join(t.TempDir(), "access.yaml")
	writeFile(t, file, strings.NewReplacer(replacements...).Replace(text))
	return file
}

// TestKubernetesTokensProveNames uses a real API server with its default roles.
func TestKubernetesTokensProveNames(t *testing.T) {
	c := kubehost.Start(t)
	ca, err := os.ReadFile(c.CAFile)
	if err != nil {
		t.Fatal(err)
	}
	shop := createAccount(t, c, "shop", `["gavel"]`, `[]`)
	pod := enterPod(t, c.URL, string(ca), createAccount(t, c, "gavel", `[]`)[0])
	wantNoKeys(t, issuer.Config{URL: c.URL, CA: c.CAFile}, "403 Forbidden")

	file := writeDocumented(t, "Kubernetes", "https://kubernetes.default.svc.cluster.local", c.URL,
		"/var/run/secrets/kubernetes.io/serviceaccount", pod, "k8s:ops", "k8s:default")
	clitest.Run(t, "access", "check", file).Want(t, exit.OK, "kubernetes.io.namespace  1")
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--access", file)
	runAs(t, s, shop[0]).Want(t, exit.OK)
	wantDenied(t, runAs(t, s, shop[1]), fmt.Sprintf("the token is for [%q]", c.URL))

	at := &clock{}
	set := issuer.New(at.now).With([]issuer.Config{{URL: c.URL, Audience: []string{"gavel"},
		ServiceAccount: pod}})
	wantProof(t, set, shop[0], "oidc:system:serviceaccount:default:shop")

	// The pod's token is replaced by one that the server refuses, and then by a good one.
	writeFile(t, filepath.Join(pod, "token"), shop[0])
	at.ahead += 11 * time.Minute
	if err := set.Refresh(t.Context()); err == nil || !strings.Contains(err.Error(), "401") {
		t.Errorf("with a token for another audience: %v", err)
	}
	writeFile(t, filepath.Join(pod, "token"), createAccount(t, c, "next", `[]`)[0])
	at.ahead += time.Minute
	if err := set.Refresh(t.Context()); err != nil {
		t.Error(err)
	}

	// A token outlives its account, as the docs say.
	callCluster(t, c, http.MethodDelete, accounts+"/shop", "")
	wantProof(t, set, shop[0], "oidc:system:serviceaccount:default:shop")
	at.ahead += time.Hour
	refused(t, set, shop[0], txn.ReasonUnauthenticated, "the token expired")
}
