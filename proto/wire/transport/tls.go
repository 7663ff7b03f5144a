package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync"

	"google.golang.org/grpc/credentials"

	"github.com/gavel-tx/gavel/internal/base/userfile"
	"github.com/gavel-tx/gavel/internal/base/usertext"
)

// TLS names the files of one side of a connection. The zero TLS means plaintext.
type TLS struct {
	// Cert and Key are PEM files: the own certificate with its intermediates, and its private
	// key. A server needs both; a client needs both where the server asks for them.
	Cert, Key string
	// CA is a PEM file with the authorities that the other side's certificate must come from. A
	// server with a CA asks every client for a certificate. Defaults to no client certificates on
	// a server, and to the system's authorities on a client.
	CA string
	// Optional lets clients without a certificate connect to a server with a CA. The server's
	// services then have to find out who calls.
	Optional bool
	// Reloaded, if set, is called after every attempt to load changed files, with its error. It
	// is called within a handshake and must not block.
	Reloaded func(error)
}

// IsZero says whether no file is named.
func (t TLS) IsZero() bool { return t.Cert == "" && t.Key == "" && t.CA == "" }

func (t TLS) validate(server bool) error {
	if (t.Cert == "") != (t.Key == "") {
		return errors.New("transport: a certificate and its key must be given together")
	}
	if server && t.Cert == "" {
		return errors.New("transport: a TLS server needs a certificate and its key")
	}
	return nil
}

// ServerConfig is the configuration of a TLS server, for what is not gRPC. It follows changes of
// the files by itself.
func ServerConfig(t TLS) (*tls.Config, error) { return serverConfig(t, (*material).server) }

// OptionalServerConfig is [ServerConfig] for a server that also has something for clients without a
// certificate. One that is shown must be good. The server looks itself whether there was one, at
// the connection's VerifiedChains, before it gives more.
func OptionalServerConfig(t TLS) (*tls.Config, error) {
	t.Optional = true
	return ServerConfig(t)
}

// ClientConfig is the configuration of a TLS client, for what is not gRPC. It has the files as they
// are at the time of the call.
func ClientConfig(t TLS) (*tls.Config, error) {
	s, err := newStore(t, false)
	if err != nil {
		return nil, err
	}
	return s.current().client(), nil
}

func serverConfig(t TLS, of func(*material) *tls.Config) (*tls.Config, error) {
	s, err := newStore(t, true)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			c := of(s.current())
			c.NextProtos = []string{"h2", "http/1.1"}
			return c, nil
		},
	}, nil
}

// material is what the files held at one moment. It is never changed once made.
type material struct {
	// texts are the contents of the files: certificate, key and authorities.
	texts [3]string
	certs []tls.Certificate
	pool  *x509.CertPool
	// optional: clients need no certificate.
	optional bool
}

func (m *material) server() *tls.Config {
	c := &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: m.certs,
		// A resumed session would carry the client's proof over a change of the authorities.
		SessionTicketsDisabled: true,
	}
	if m.pool != nil {
		c.ClientCAs, c.ClientAuth = m.pool, tls.RequireAndVerifyClientCert
		if m.optional {
			c.ClientAuth = tls.VerifyClientCertIfGiven
		}
	}
	return c
}

func (m *material) client() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: m.certs, RootCAs: m.pool}
}

// store holds the newest good material.
type store struct {
	files TLS

	mu   sync.Mutex
	last *material
}

func newStore(t TLS, server bool) (*store, error) {
	if err := t.validate(server); err != nil {
		return nil, err
	}
	m, err := load(t)
	if err != nil {
		return nil, err
	}
	return &store{files: t, last: m}, nil
}

// current is the newest material that could be loaded. Changed files that cannot be used are
// tried again at the next handshake.
func (s *store) current() *material {
	s.mu.Lock()
	defer s.mu.Unlock()
	if texts, err := s.files.read(); err == nil && texts == s.last.texts {
		return s.last
	}
	m, err := load(s.files)
	if err == nil {
		s.last = m
	}
	if s.files.Reloaded != nil {
		s.files.Reloaded(err)
	}
	return s.last
}

func load(t TLS) (*material, error) {
	texts, err := t.read()
	if err != nil {
		return nil, fmt.Errorf("transport: %w", err)
	}
	m := &material{texts: texts, optional: t.Optional}
	if t.Cert != "" {
		pair, err := tls.X509KeyPair([]byte(texts[0]), []byte(texts[1]))
		if err != nil {
			return nil, fmt.Errorf("transport: load certificate %s: %w", t.Cert, err)
		}
		m.certs = []tls.Certificate{pair}
	}
	if t.CA != "" {
		m.pool = x509.NewCertPool()
		if !m.pool.AppendCertsFromPEM([]byte(texts[2])) {
			return nil, fmt.Errorf("transport: %s holds no certificate of an authority", t.CA)
		}
	}
	return m, nil
}

// read returns what the files hold now.
func (t TLS) read() (texts [3]string, err error) {
	for i, path := range []string{t.Cert, t.Key, t.CA} {
		if path != "" {
			text, failed := readPEM(path)
			texts[i], err = string(text), errors.Join(err, failed)
		}
	}
	return texts, err
}

// readPEM reads a PEM file as editors save it: in UTF-8 or UTF-16. A byte-order mark would silently
// hide the certificate that follows it; joined files have such marks in the middle too.
func readPEM(path string) ([]byte, error) {
	body, err := userfile.Read(path, userfile.MaxCredentials)
	if err != nil {
		return nil, err
	}
	text, err := usertext.DecodeBOM(body)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return bytes.ReplaceAll(text, []byte("\ufeff"), nil), nil
}

// reloading gives every handshake the newest material.
type reloading struct{ store *store }

func (r *reloading) ClientHandshake(
	ctx context.Context, authority string, conn net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	return credentials.NewTLS(r.store.current().client()).ClientHandshake(ctx, authority, conn)
}

func (r *reloading) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	config := r.store.current().server()
	// An HTTP/1 client at the wrong port then receives the first frame of HTTP/2, and can report
	// its mistake. Otherwise gRPC closes the connection silently, which looks like a crash.
	config.NextProtos = []string{"h2", "http/1.1"}
	return credentials.NewTLS(config).ServerHandshake(conn)
}

func (r *reloading) Info() credentials.ProtocolInfo { return credentials.NewTLS(nil).Info() }

// Clone shares the store: its material is never changed.
func (r *reloading) Clone() credentials.TransportCredentials { return &reloading{r.store} }

// OverrideServerName is refused: the name that a certificate must carry is the one that was
// dialled.
func (r *reloading) OverrideServerName(string) error {
	return errors.New("transport: the name of the server cannot be overridden")
}
