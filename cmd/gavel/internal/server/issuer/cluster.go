package issuer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/gavel-tx/gavel/internal/base/userfile"
)

// fetchClusterKeys reads the keys from the API server of this process's pod.
//
// Kubernetes refuses anonymous discovery, so both requests carry the pod's token. That token must
// reach no other host. Its destination therefore comes from the pod's environment alone, and not
// from the issuer's URL, from jwks_uri or from a redirect. The first two often name addresses that
// a pod cannot reach.
func (p *provider) fetchClusterKeys(ctx context.Context) ([]jose.JSONWebKey, error) {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("service-account works only in a pod: KUBERNETES_SERVICE_HOST " +
			"and KUBERNETES_SERVICE_PORT must be set")
	}
	server := "https://" + net.JoinHostPort(host, port)
	// The kubelet replaces the token before it expires, so it is read each time.
	token, err := readToken(filepath.Join(p.serviceAccount, "token"))
	if err != nil {
		return nil, fmt.Errorf("service-account: %w", err)
	}
	client, err := newClient(filepath.Join(p.serviceAccount, "ca.crt"))
	if err != nil {
		return nil, fmt.Errorf("service-account: %w", err)
	}
	client.CheckRedirect = func(*http.Request, []*http.Request) error {
		return http.ErrUseLastResponse
	}
	var found struct {
		Issuer string `json:"issuer"`
	}
	err = getJSON(ctx, client, server+"/.well-known/openid-configuration", token, &found)
	if err != nil {
		return nil, err
	}
	if found.Issuer != p.url {
		return nil, fmt.Errorf("the cluster's issuer is %q, and url must be the same", found.Issuer)
	}
	return getKeys(ctx, client, server+"/openid/v1/jwks", token)
}

func readToken(path string) (string, error) {
	text, err := userfile.Read(path, userfile.MaxCredentials)
	token := strings.TrimSpace(string(text))
	if err == nil && token == "" {
		err = fmt.Errorf("%s is empty", path)
	}
	return token, err
}
