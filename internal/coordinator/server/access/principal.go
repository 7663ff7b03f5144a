package access

import (
	"context"
	"crypto/sha256"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// bearer precedes the token in the Authorization header (RFC 6750).
const bearer = "Bearer "

// Proof is the authenticated identity of a client.
type Proof struct {
	// Name is the principal.
	Name string
	// Groups lists the groups that the principal belongs to.
	Groups []string
	// Until is the expiry time, or zero if the identity does not expire.
	Until time.Time
}

// Issuers verifies tokens that an external issuer has signed, such as OpenID Connect tokens. Its
// methods may be called concurrently.
type Issuers interface {
	// Prove verifies a token and returns its identity. The error is a *txn.Refusal: UNAUTHENTICATED
	// for an invalid token, or ISSUER_UNREACHABLE if the token cannot be verified at the moment.
	Prove(ctx context.Context, token string) (Proof, error)
	// Owns reports whether Prove could return this name. Certificates with the name are rejected.
	Owns(name string) bool
}

// authenticateCaller uses the token if there is one, and otherwise the certificate. A process on
// this machine that has neither is [Local].
func (g *Guard) authenticateCaller(ctx context.Context) (Proof, error) {
	if token := tokenOf(ctx); token != "" {
		return g.authenticateToken(ctx, token)
	}
	p, ok := peer.FromContext(ctx)
	if !ok {
		return Proof{Name: Local}, nil // a call within the process
	}
	if name, ok := transport.ProvenBy(ctx); ok {
		switch {
		case name == "" || name == Local:
			return Proof{}, unauthenticatedError("the client's certificate has no name, or %q",
				Local)
		case g.policy.Load().isIssuerName(name):
			return Proof{}, unauthenticatedError(
				"the client's certificate has the name %q, which only a "+
					"token can prove", name)
		}
		return Proof{Name: name}, nil
	}
	if isLocalAddr(p.Addr) {
		return Proof{Name: Local}, nil
	}
	return Proof{}, noCredentialsError()
}

func noCredentialsError() error {
	return unauthenticatedError("the client shows neither a certificate nor a token")
}

// Proves verifies a token. It returns a *txn.Refusal if the token cannot be authenticated.
func (g *Guard) Proves(ctx context.Context, token string) error {
	_, err := g.authenticateToken(ctx, token)
	return err
}

func (g *Guard) authenticateToken(ctx context.Context, token string) (Proof, error) {
	p, sum := g.policy.Load(), sha256.Sum256([]byte(token))
	for _, r := range p.Rules {
		if r.Token == sum {
			return Proof{Name: r.Name}, nil
		}
	}
	if p.Issuers != nil {
		return p.Issuers.Prove(ctx, token)
	}
	return Proof{}, unauthenticatedError("the token is not valid")
}

func unauthenticatedError(format string, args ...any) error {
	return txn.Refusef(txn.ReasonUnauthenticated, "", format, args...)
}

// tokenOf returns the token that came with a call, or "".
func tokenOf(ctx context.Context) string {
	for _, v := range metadata.ValueFromIncomingContext(ctx, "authorization") {
		if len(v) > len(bearer) && strings.EqualFold(v[:len(bearer)], bearer) {
			return strings.TrimSpace(v[len(bearer):])
		}
	}
	return ""
}

// isLocalAddr reports whether addr is a loopback address or a Unix socket.
func isLocalAddr(addr net.Addr) bool {
	if addr == nil || addr.Network() == "unix" {
		return true
	}
	host, _, err := net.SplitHostPort(addr.String())
	ip := net.ParseIP(host)
	return err == nil && ip != nil && ip.IsLoopback()
}
