package remote

import (
	"context"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc/codes"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// WithTokenSource is [WithToken] for a token that is renewed, such as an OpenID Connect token. The
// source is called often and from several goroutines, so it should be quick. A file that another
// process keeps up to date is enough:
//
//	remote.WithTokenSource(func(context.Context) (string, error) {
//		token, err := os.ReadFile(path)
//		return string(token), err
//	})
//
// White space around the token is removed. While the source fails or returns nothing, the last
// token stays in use.
func WithTokenSource(source func(context.Context) (string, error)) Option {
	return func(o *options) { o.tokenSource = &tokenCredentials{source: source} }
}

// tokenCredentials are the credentials of calls whose token is renewed.
type tokenCredentials struct {
	source func(context.Context) (string, error)
	// last is the newest token.
	last atomic.Pointer[transport.Token]
}

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (t *tokenCredentials) GetRequestMetadata(
	ctx context.Context, at ...string,
) (map[string]string, error) {
	text, err := t.source(ctx)
	token := transport.Token(strings.TrimSpace(text))
	if err == nil && token != "" {
		t.last.Store(&token)
		return token.GetRequestMetadata(ctx, at...)
	}
	if last := t.last.Load(); last != nil {
		return last.GetRequestMetadata(ctx, at...)
	}
	if err != nil {
		return nil, wire.Status(txn.Refusef(txn.ReasonUnauthenticated, "", "the client cannot get "+
			"its token: %v", err))
	}
	return nil, wire.Status(txn.Refusef(txn.ReasonUnauthenticated, "", "the client's token is "+
		"empty"))
}

// RequireTransportSecurity implements credentials.PerRPCCredentials, like [transport.Token].
func (t *tokenCredentials) RequireTransportSecurity() bool { return false }

// isTokenRejected reports whether a call of a session was refused because of its token. A session
// keeps the token that it was opened with, which may have expired.
func isTokenRejected(a *gavelv1.SessionAnswer) bool {
	return a.GetStatus().GetCode() == int32(codes.Unauthenticated)
}
