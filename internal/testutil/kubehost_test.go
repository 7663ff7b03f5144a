//go:build soak

package testutil_test

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/kubehost"
)

func TestServerIssuesTokensUnderItsAddress(t *testing.T) {
	c := kubehost.Start(t)
	call := func(method, path, body string, result any) {
		t.Helper()
		answer, err := c.Call(t.Context(), method, path, body)
		if err == nil {
			err = json.Unmarshal(answer, result)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	var discovery map[string]any
	call(http.MethodGet, "/.well-known/openid-configuration", "", &discovery)
	if discovery["issuer"] != c.URL || discovery["jwks_uri"] != c.URL+"/openid/v1/jwks" {
		t.Errorf("the server at %s describes itself as %v", c.URL, discovery)
	}

	const accounts = "/api/v1/namespaces/default/serviceaccounts"
	var issued struct{ Status struct{ Token string } }
	call(http.MethodPost, accounts, `{"metadata": {"name": "shop"}}`, new(any))
	call(http.MethodPost, accounts+"/shop/token", `{}`, &issued)
	c.Token = issued.Status.Token
	call(http.MethodGet, "/openid/v1/jwks", "", new(any))
	if _, err := c.Call(t.Context(), http.MethodGet, accounts, ""); err == nil {
		t.Error("an account without a role lists accounts")
	}
}
