//go:build integration || soak

package system

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// writeCertificate writes a key, followed by its self-signed certificate.
func writeCertificate(t *testing.T, path, name string) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	c := &x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true,
		BasicConstraintsValid: true, NotBefore: time.Now().Add(-time.Hour),
		NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, c, c, &key.PublicKey, key)
	must(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)
	// pgx takes the first block for the key.
	return writeFile(t, path, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY",
		Bytes: private}))+string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
}

func TestClientCertificateIsReadAgain(t *testing.T) {
	t.Parallel()
	s := testdb.StartPostgres(t, pghost.Config{Name: "tls"})
	server := writeCertificate(t, filepath.Join(s.DataDir(), "server.pem"), "server")
	pair := writeCertificate(t, filepath.Join(s.DataDir(), "client.pem"), "gavel")
	must(t, s.Exec(t.Context(), "postgres", "CREATE ROLE gavel LOGIN"))
	// The server writes its own files, whichever account it runs as.
	must(t, s.Exec(t.Context(), "postgres", `COPY (VALUES ('local all all trust'),
		('hostssl all gavel all cert'), ('host all postgres all scram-sha-256'))
		TO '`+filepath.Join(s.DataDir(), "pg_hba.conf")+`'`))
	trustCurrent := func() {
		shareWithServer(t, s, server, pair)
		must(t, s.Configure(t.Context(), map[string]string{"ssl": "on", "ssl_cert_file": server,
			"ssl_key_file": server, "ssl_ca_file": pair}))
		must(t, s.Restart(t.Context()))
	}
	trustCurrent()
	r, err := postgres.New(postgres.Config{Name: "a", DSN: fmt.Sprintf(
		"postgres://gavel@127.0.0.1:%d/postgres?sslmode=require&sslcert=%s&sslkey=%[2]s", s.Port(),
		pair)})
	must(t, err)
	defer r.Close()
	_, err = r.Describe(t.Context())
	must(t, err)

	writeFile(t, pair, "-----BEGIN PRIV")
	if _, err := r.Describe(t.Context()); !errors.Is(err, login.ErrUnavailable) {
		t.Errorf("with a key that is half written: %v", err)
	}
	writeCertificate(t, pair, "gavel")
	trustCurrent()
	_, err = r.Describe(t.Context())
	must(t, err)
}

// shareWithServer gives files to the server's account, which is another one in tests run as root.
func shareWithServer(t *testing.T, s *pghost.Server, paths ...string) {
	t.Helper()
	info, err := os.Stat(s.DataDir())
	must(t, err)
	for _, path := range paths {
		must(t, os.Chown(path, int(info.Sys().(*syscall.Stat_t).Uid), -1))
	}
}
