package reach

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"

	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// mismatchError means that a server responds at an address, but not as the command expects. It
// shows nothing about the coordinator's health.
type mismatchError string

func (e mismatchError) Error() string { return string(e) }

const (
	errGRPCAddr mismatchError = "this is the coordinator's gRPC address; give it as --coordinator"
	errHTTPAddr mismatchError = "this is the coordinator's HTTP address; give it as --http"
	errNeedsTLS mismatchError = "the server uses TLS; give --tls DIR, --config or " + TLSEnv
	errHasNoTLS mismatchError = "the server does not use TLS; leave out --tls and " + TLSEnv
	errOtherCA  mismatchError = "another authority has signed the server's certificate; check --tls"

	errUnknownGRPC mismatchError = "the gRPC address is unknown, so give --coordinator"
	errUnknownHTTP mismatchError = "the HTTP address is unknown, so give --http"
)

// IsMismatch reports whether err means that the port is wrong or unknown, or that the choice of TLS
// is wrong.
func IsMismatch(err error) bool {
	_, ok := errors.AsType[mismatchError](err)
	return ok
}

// findTLSMismatch tries a handshake. Without TLS files, it trusts no authority.
func findTLSMismatch(ctx context.Context, creds Credentials, addr string) (err error) {
	dialer := tls.Dialer{Config: &tls.Config{RootCAs: x509.NewCertPool()}}
	if !creds.TLS.IsZero() {
		if dialer.Config, err = transport.ClientConfig(creds.TLS); err != nil {
			return err
		}
	}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err == nil {
		_ = conn.Close() // Nothing was sent.
	}
	_, hasOtherCA := errors.AsType[x509.UnknownAuthorityError](err)
	_, hasTLS := errors.AsType[*tls.CertificateVerificationError](err)
	_, isPlaintext := errors.AsType[tls.RecordHeaderError](err)
	switch {
	case hasTLS && creds.TLS.IsZero():
		return errNeedsTLS
	case hasOtherCA:
		return errOtherCA
	case isPlaintext && !creds.TLS.IsZero():
		return errHasNoTLS
	}
	return nil
}

// ExplainHTTPError replaces the error of an HTTP request if its cause is a mismatch.
func (t *Target) ExplainHTTPError(
	ctx context.Context, creds Credentials, at Endpoint, err error,
) error {
	addr := at.Addr
	request, hasNoResponse := errors.AsType[*url.Error](err)
	op, isOp := errors.AsType[*net.OpError](err)
	isUnconnected := isOp && op.Op == "dial"
	if isUnconnected && at.isInferred {
		return fmt.Errorf("%w: the coordinator responds over gRPC, but: %w", errUnknownHTTP, err)
	}
	if hasNoResponse && request.Timeout() || isUnconnected {
		return err
	}
	if !hasNoResponse { // A server with TLS responds to plaintext with status 400.
		return cmp.Or(findTLSMismatch(ctx, creds, addr), err)
	}
	switch probeErr := t.askPorts(ctx, creds, overGRPC, addr).err; {
	case probeErr == nil:
		return errGRPCAddr
	case IsMismatch(probeErr):
		return probeErr
	}
	return err
}
