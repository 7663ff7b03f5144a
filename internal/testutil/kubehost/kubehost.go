// Package kubehost runs a Kubernetes API server on loopback, for tests.
//
// The server authorizes by RBAC, and issues the tokens of service accounts under its own address.
// The cluster has no nodes, so no pod runs. The programs come from conda-forge.
package kubehost

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/base/dbserver"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// Cluster is a running API server with its etcd.
type Cluster struct {
	// URL is https://127.0.0.1:PORT. It is also the issuer of the tokens of service accounts.
	URL string
	// CAFile holds the authority of the server's certificate, in PEM.
	CAFile string
	// Token is the bearer token of an administrator.
	Token string
	// Kubeconfig is a file with which kubectl and helm act as that administrator.
	Kubeconfig string

	bin string
}

// Start starts an API server that is stopped with the test. It returns when the
// server is ready and has the namespace default.
func Start(t testing.TB) *Cluster {
	t.Helper()
	programs, dir := testmain.Tool(t, "kubernetes"), t.TempDir()
	etcd := testdb.Etcd(t, etcdhost.Config{})
	port, err := dbserver.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{URL: fmt.Sprintf("https://127.0.0.1:%d", port), Token: rand.Text(),
		CAFile: filepath.Join(dir, "apiserver.crt"), Kubeconfig: filepath.Join(dir, "kubeconfig"),
		bin: filepath.Join(programs, "bin")}
	key, tokens := filepath.Join(dir, "accounts.key"), filepath.Join(dir, "tokens.csv")
	if err := errors.Join(writeSigningKey(key), c.writeCredentials(tokens)); err != nil {
		t.Fatal(err)
	}
	c.launch(t, "kube-apiserver", []string{
		"--etcd-servers=http://" + etcd.Addresses()[0],
		"--bind-address=127.0.0.1", fmt.Sprintf("--secure-port=%d", port),
		// The endpoints of the service "kubernetes" must not be on loopback, so it gets none.
		"--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
		"--service-cluster-ip-range=10.0.0.0/24",
		// The server makes its certificate there, in one file with the authority.
		"--cert-dir=" + dir,
		"--authorization-mode=RBAC", "--token-auth-file=" + tokens,
		"--service-account-issuer=" + c.URL,
		"--service-account-key-file=" + key, "--service-account-signing-key-file=" + key,
	}, "/readyz", "/api/v1/namespaces/default")
	return c
}

// StartControllers runs the named controllers of kube-controller-manager, such as
// statefulset-controller, until the test ends. It returns when they have begun to work.
func (c *Cluster) StartControllers(t testing.TB, names ...string) {
	t.Helper()
	// A namespace admits pods once this controller has created its service account.
	all := strings.Join(append([]string{"serviceaccount-controller"}, names...), ",")
	c.launch(t, "kube-controller-manager", []string{"--kubeconfig=" + c.Kubeconfig,
		"--secure-port=0", "--leader-elect=false", "--controllers=" + all,
		// By default it creates this directory below /usr.
		"--flex-volume-plugin-dir=" + t.TempDir(),
	}, "/api/v1/namespaces/default/serviceaccounts/default")
}

// launch runs a program of Kubernetes until the test ends. It returns when the API server has all
// of the given paths.
func (c *Cluster) launch(t testing.TB, program string, args []string, paths ...string) {
	t.Helper()
	ready := func(ctx context.Context) error {
		for _, path := range paths {
			if _, err := c.Call(ctx, http.MethodGet, path, ""); err != nil {
				return err
			}
		}
		return nil
	}
	var host dbserver.Server
	kind := dbserver.Kind{Prefix: "gavel-kube-", Users: []string{"root"}, PIDFile: "pid",
		Stop: syscall.SIGKILL, Orphan: syscall.SIGKILL}
	err := host.Start(t.Context(), kind, "", false, func() error {
		return host.Launch(t.Context(), filepath.Join(c.bin, program), args, ready)
	})
	if err != nil {
		t.Fatalf("start %s: %v", program, err)
	}
	t.Cleanup(func() {
		if err := host.Stop(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})
}

// Call sends a request as the administrator, and returns the body of the response. Both bodies are
// JSON. A status other than 2xx is an error.
func (c *Cluster) Call(ctx context.Context, method, path, body string) ([]byte, error) {
	authority, err := os.ReadFile(c.CAFile)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	req, err := http.NewRequestWithContext(ctx, method, c.URL+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+c.Token)
	req.Header.Set("Content-Type", "application/json")
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
		TLSClientConfig: &tls.Config{RootCAs: roots}}}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, answer)
	}
	return answer, err
}

// writeCredentials writes the administrator's token for the server, and the kubeconfig.
func (c *Cluster) writeCredentials(tokens string) error {
	config := fmt.Sprintf(`apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: admin}}]
clusters: [{name: test, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: admin, user: {token: %q}}]
`, c.URL, c.CAFile, c.Token)
	return errors.Join(os.WriteFile(c.Kubeconfig, []byte(config), 0o600),
		os.WriteFile(tokens, []byte(c.Token+",admin,admin,system:masters\n"), 0o600))
}

// writeSigningKey writes a key for the tokens of service accounts. It is RSA, as kubeadm's.
func writeSigningKey(file string) error {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return err
	}
	block := &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}
	return os.WriteFile(file, pem.EncodeToMemory(block), 0o600)
}
