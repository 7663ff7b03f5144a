package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc/credentials"
)

// What mends a connection on which the two sides do not agree about TLS. The flags are those of the
// command line, and WithTLS is the option of a Go client.
const (
	wantsTLS = "if the server expects TLS, name the authority of its certificate (--tls-ca, in " +
		"Go WithTLS)"
	wantsNoTLS = "the server does not use TLS: leave out --tls-ca, --tls-cert and --tls-key (in " +
		"Go WithTLS), or set up TLS at the server too"
	wantsCertificate = "the server requires a client certificate: give --tls-cert and --tls-key " +
		"(in Go WithTLS)"
	refusesCertificate = "the server refused this client's certificate: give a valid one, from " +
		"an authority in the server's --tls-ca"
	unknownAuthority = "name the authority of the server's certificate (--tls-ca, in Go WithTLS)"
	otherName        = "connect to a name or address that is in the server's certificate, or " +
		"issue a certificate for this one"
	invalidCertificate = "renew the server's certificate, and check the clocks of both machines"
	isHTTP             = "use the address that the server prints as gRPC (its --grpc)"
)

var (
	errHTTP  = errors.New("this is the server's HTTP address, and gRPC has its own")
	errAlert = errors.New("the server requires TLS")
)

// explaining are the credentials of a client whose errors say what mends them. An error of gRPC has
// only their text.
type explaining struct {
	credentials.TransportCredentials
	secure, certified bool
	// last is the newest advice, and news that of the connections. Both are shared with clones.
	last *atomic.Pointer[string]
	news *news
}

// Advice is what would mend the last connection that failed because the two sides do not agree
// about TLS, or nothing. The error of the call ends with it. creds are those that [Client] made.
func Advice(creds credentials.TransportCredentials) string {
	if e, ok := creds.(*explaining); ok {
		if advice := e.last.Load(); advice != nil {
			return *advice
		}
	}
	return ""
}

// Reason is why there is no connection, from the text of gRPC's error and without its words around
// it.
func Reason(text string) string {
	if quoted, ok := strings.CutPrefix(text, "connection error: desc = "); ok {
		if inner, err := strconv.Unquote(quoted); err == nil {
			text = inner
		}
	}
	for _, where := range []string{"transport: Error while dialing: ",
		"transport: authentication handshake failed: ", "error reading server preface: "} {
		text = strings.TrimPrefix(text, where)
	}
	return text
}

// advise adds the advice to an error.
func (e *explaining) advise(err error, advice string) error {
	e.last.Store(&advice)
	return fmt.Errorf("%w: %s", err, advice)
}

// ClientHandshake implements credentials.TransportCredentials.
func (e *explaining) ClientHandshake(
	ctx context.Context, authority string, raw net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	raw = e.news.conns.track(raw)
	dialled(ctx, raw)
	conn, info, err := e.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		_ = raw.Close() // This only ends the tracking: the handshake has the error.
		return nil, nil, e.explainHandshake(err)
	}
	return &unheard{Conn: conn, creds: e, answered: make(chan struct{})}, info, nil
}

// Clone implements credentials.TransportCredentials.
func (e *explaining) Clone() credentials.TransportCredentials {
	return &explaining{e.TransportCredentials.Clone(), e.secure, e.certified, e.last, e.news}
}

func (e *explaining) explainHandshake(err error) error {
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return e.advise(err, wantsNoTLS)
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return e.advise(err, unknownAuthority)
	}
	if _, ok := errors.AsType[x509.HostnameError](err); ok {
		return e.advise(err, otherName)
	}
	if _, ok := errors.AsType[x509.CertificateInvalidError](err); ok {
		return e.advise(err, invalidCertificate)
	}
	return err
}

// unheard is a connection until the server has said something. With TLS 1.3 a server judges the
// client's certificate after the client's handshake has ended, and one that expects TLS hangs up on
// a client without.
type unheard struct {
	net.Conn
	creds *explaining
	// heard is set by the first Read, which closes answered. silence is why there was no answer.
	heard    bool
	answered chan struct{}
	silence  error
}

// Read implements net.Conn. gRPC calls it from one goroutine, which runs before anything is
// written.
func (u *unheard) Read(p []byte) (int, error) {
	n, err := u.Conn.Read(p)
	if u.heard {
		return n, err
	}
	u.heard, u.silence = true, u.creds.explainFirst(p[:n], err)
	close(u.answered)
	if u.silence != nil {
		return 0, u.silence
	}
	return n, err
}

// Write implements net.Conn. Where the server has hung up, its reason is still to be read.
func (u *unheard) Write(p []byte) (int, error) {
	n, err := u.Conn.Write(p)
	if err != nil {
		<-u.answered
		if u.silence != nil {
			err = u.silence
		}
	}
	return n, err
}

// recordAlert is the first byte of an alert of TLS, and 3 the one behind it.
const recordAlert = 21

// explainFirst is what is wrong with the first answer of a server, if anything is. With TLS it says
// by an alert what it has against the client, and that is its certificate: all else was agreed upon
// before.
func (e *explaining) explainFirst(said []byte, err error) error {
	alert, ok := errors.AsType[*net.OpError](err)
	refused := ok && alert.Op == "remote error"
	switch {
	case !e.secure && bytes.HasPrefix(said, []byte("HTTP/1.")):
		return e.advise(errHTTP, isHTTP)
	case !e.secure && bytes.HasPrefix(said, []byte{recordAlert, 3}):
		return e.advise(errAlert, wantsTLS)
	case len(said) > 0 || err == nil:
		return nil
	case errors.Is(err, net.ErrClosed): // by this side
		return err
	case !e.secure:
		return e.advise(err, wantsTLS)
	case refused && e.certified:
		return e.advise(err, refusesCertificate)
	case refused:
		return e.advise(err, wantsCertificate)
	}
	return err
}
