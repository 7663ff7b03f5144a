package access

import (
	"context"
	"net/http"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/console"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/internal/coordinator/server/access"
	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

// GuardConsole lets those requests through to the console that the guard allows. A browser without
// a certificate is led to the page where it gives a token, which it then sends as a cookie. One
// whose proxy sends a token has no use for that page, and reads why the token is refused.
func GuardConsole(g *access.Guard, next *console.Console) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := contextWithCookieToken(r)
		if console.IsPublicPath(r.URL.Path) {
			next.ServeHTTP(w, r.WithContext(ctx))
			return
		}
		isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
		proxied := r.Header.Get("Authorization") != ""
		ctx, err := g.Look(ctx, !isRead)
		switch {
		case err == nil:
			next.ServeHTTP(w, r.WithContext(ctx))
		case txn.ReasonOf(err) == txn.ReasonUnauthenticated && isRead && !proxied:
			http.Redirect(w, r, console.LoginPath, http.StatusSeeOther)
		default:
			next.ServeError(w, r, wire.Status(err))
		}
	})
}

// contextWithCookieToken returns the context of a request, in which a token of a cookie is as one
// of a header.
func contextWithCookieToken(r *http.Request) context.Context {
	c, err := r.Cookie(console.CookieName)
	if err != nil || r.Header.Get("Authorization") != "" {
		return r.Context()
	}
	return metadata.NewIncomingContext(r.Context(),
		metadata.Pairs("authorization", "Bearer "+c.Value))
}

// GuardHTTP is for [serve.Config]: it keeps strangers from what has no guard, such as profiles, and
// tells them no details. The API and the console ask the guard themselves.
func GuardHTTP(g *access.Guard) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			guarded := strings.HasPrefix(r.URL.Path, "/gavel.") ||
				strings.HasPrefix(r.URL.Path, console.Path) || r.URL.Path == "/"
			if !guarded {
				_, err := g.Look(web.Context(r), false)
				switch {
				case err != nil && !serve.IsPublicPath(r.URL.Path):
					http.Error(w, err.Error(), http.StatusForbidden)
					return
				case err != nil:
					r = serve.MarkAnonymous(r)
				}
			}
			next.ServeHTTP(w, r)
		})
	}
}
