package broker

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/internal/base/userfile"
)

// tlsFiles are paths. Without ca, the system's authorities are trusted.
type tlsFiles struct{ ca, cert, key string }

// loadTLS reads the authorities. The certificate of this process is read for each connection, so a
// renewed one is used without a restart.
func (a tlsFiles) loadTLS() (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if a.ca != "" {
		pem, err := userfile.Read(a.ca, userfile.MaxCredentials)
		if err != nil {
			return nil, err
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM(pem) {
			return nil, errors.New(a.ca + " has no certificate")
		}
	}
	if a.cert != "" {
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return a.loadCertificate()
		}
	}
	return c, nil
}

// loadCertificate offers no certificate that has expired. nginx would finish the handshake, and
// refuse each message with 400.
func (a tlsFiles) loadCertificate() (*tls.Certificate, error) {
	pair, err := userfile.ReadKeyPair(a.cert, a.key)
	if err != nil {
		return nil, err
	}
	now, c := time.Now(), pair.Leaf
	if c != nil && (now.Before(c.NotBefore) || now.After(c.NotAfter)) {
		return nil, fmt.Errorf("%s is valid only from %v to %v", a.cert, c.NotBefore, c.NotAfter)
	}
	return &pair, nil
}
