//go:build integration || soak

package guides

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

const (
	// listenFlags replace the default ports.
	listenFlags  = ` --grpc "$GAVEL_ADDR" --http "${GAVEL_URL#http://}"`
	settingsFile = "gavel-data/coordinator.yaml"
	// REVOKE only warns about a grant of another grantor.
	revokeApp = `REVOKE app FROM gavel;
		DO $$BEGIN ASSERT NOT pg_has_role('gavel', 'app', 'MEMBER'); END$$`
)

// startDev returns a reader of gavel dev, whose coordinator has only the grants of gavel init.
func startDev(t *testing.T) *reader {
	t.Helper()
	r := newReader(t)
	// PostgreSQL does not run as root, and its user must reach the data.
	r.must(os.Chmod(filepath.Dir(r.dir), 0o755))
	dev := r.start("gavel dev --data dev"+listenFlags, "ready in")
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testmain.Timeout)
		defer cancel()
		dev.Stop(ctx, syscall.SIGTERM)
	})
	exports := regexp.MustCompile(`export (\w+)=(\S+)`)
	for _, match := range exports.FindAllStringSubmatch(dev.Output(), -1) {
		r.env[match[1]] = match[2]
	}
	for _, name := range []string{"bank_a", "bank_b"} {
		r.addBank(fmt.Sprintf("user=postgres dbname=bank host=%s/dev/%s/s port=%s",
			r.dir, name, r.parseURL(strings.ToUpper(name)).Port()), revokeApp)
	}
	return r
}

func (r *reader) parseURL(variable string) *url.URL {
	r.Helper()
	parsed, err := url.Parse(r.env[variable])
	r.must(err)
	return parsed
}

// startPostgres starts a server without gavel's set-up, and sets ADMIN_letter and BANK_letter.
func (r *reader) startPostgres(letter string, settings map[string]string) *pghost.Server {
	r.Helper()
	s := testdb.StartPostgres(r, pghost.Config{Settings: settings},
		"CREATE ROLE app LOGIN PASSWORD 'secret'")
	r.env["ADMIN_"+letter], r.env["BANK_"+letter] = s.TCPDSN("postgres"), formatAppURL(s)
	return s
}

func formatAppURL(s *pghost.Server) string {
	return fmt.Sprintf("postgres://app:secret@127.0.0.1:%d/postgres?sslmode=disable", s.Port())
}

// initBank starts the server of bank_a, and runs gavel init with additional flags.
func (r *reader) initBank(flags string) *pghost.Server {
	r.Helper()
	s := r.startPostgres("A", nil)
	r.run("gavel init --resource bank_a=env:ADMIN_A --application app --apply --timeout 1m " +
		flags + listenFlags)
	r.addBank(s.DSN("postgres"), testdb.Accounts+"INSERT INTO acct VALUES ('alice', 970)")
	return s
}

// editSettings replaces a text in the settings file of gavel init.
func (r *reader) editSettings(old, replacement string) {
	r.Helper()
	r.write(settingsFile, strings.Replace(r.run("cat "+settingsFile, old), old, replacement, 1))
}

func (r *reader) startCoordinator(resources ...string) *testproc.Process {
	r.Helper()
	p := r.start("gavel coordinator --config " + settingsFile)
	r.must(p.AwaitBanner())
	p.AwaitResources(r, resources...)
	return p
}

// startTLSProxy provides the guides' coordinators g1 and g2, because gavel dev has no TLS. g1 is
// down, and g2 requires the certificate in certs/app.
func (r *reader) startTLSProxy() {
	r.Helper()
	r.run("gavel init certs certs")
	dir := filepath.Join(r.dir, "certs", "coordinator")
	certificate, err := tls.LoadX509KeyPair(dir+"/cert.pem", dir+"/key.pem")
	r.must(err)
	proxy := httptest.NewUnstartedServer(
		httputil.NewSingleHostReverseProxy(r.parseURL("GAVEL_URL")))
	proxy.TLS = &tls.Config{Certificates: []tls.Certificate{certificate},
		ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool()}
	proxy.TLS.ClientCAs.AppendCertsFromPEM([]byte(readFile(r.T, os.DirFS(dir), "ca.pem")))
	proxy.StartTLS()
	r.Cleanup(proxy.Close)
	r.replace("g1:7441", testmain.RefusingAddr(r), "https://g2:7441", proxy.URL)
}

// reserveService gives a service of the guides an address, whose port is in SERVICE_PORT.
func (r *reader) reserveService(guideURL string) {
	r.Helper()
	r.env["SERVICE_PORT"] = fmt.Sprint(testmain.ReservedPort(r))
	r.replace(guideURL, "http://127.0.0.1:"+r.env["SERVICE_PORT"])
}
