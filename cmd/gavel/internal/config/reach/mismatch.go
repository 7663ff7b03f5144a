package reach

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/url"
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
)

// IsMismatch reports whether err means that the port or the choice of TLS is wrong.
func IsMismatch(err error) bool {
	_, ok := errors.AsType[mismatchError](err)
	return ok
}

// findTLSMismatch begins a handshake that trusts no authority, and sends no credentials.
func findTLSMismatch(ctx context.Context, creds Credentials, addr string) error {
	dialer := tls.Dialer{Config: &tls.Config{RootCAs: x509.NewCertPool()}}
	_, err := dialer.DialContext(ctx, "tcp", addr)
	_, hasTLS := errors.AsType[*tls.CertificateVerificationError](err)
	_, isPlaintext := errors.AsType[tls.RecordHeaderError](err)
	switch {
	case hasTLS && creds.TLS.IsZero():
		return errNeedsTLS
	case isPlaintext && !creds.TLS.IsZero():
		return errHasNoTLS
	}
	return nil
}

// ExplainHTTPError replaces the error of an HTTP request if its cause is a mismatch.
func (t *Target) ExplainHTTPError(
	ctx context.Context, creds Credentials, addr string, err error,
) error {
	request, hasNoResponse := errors.AsType[*url.Error](err)
	op, isOp := errors.AsType[*net.OpError](err)
	if hasNoResponse && request.Timeout() || isOp && op.Op == "dial" {
		return err
	}
	switch probeErr := t.askPorts(ctx, creds, overGRPC, addr).err; {
	case probeErr == nil:
		return errGRPCAddr
	case IsMismatch(probeErr):
		return probeErr
	}
	return err
}
