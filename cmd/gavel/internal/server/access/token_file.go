package access

import (
	"context"
	"crypto/subtle"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/console"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/base/userfile"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// tokenFileName is also the principal in the audit record.
	tokenFileName = "console-token"
	// minTokenLen rejects an empty or truncated file.
	minTokenLen = 20
)

// TokenFile is the path of a token that replaces a client certificate in a browser. The token opens
// only the console, and only without an access file. The file is read for each request, so a change
// signs all browsers out.
type TokenFile string

// TokenFileOf returns the path next to the server's key. A user who can read the key has a valid
// certificate already.
func TokenFileOf(files transport.TLS) TokenFile {
	return TokenFile(filepath.Join(filepath.Dir(files.Key), tokenFileName))
}

// Proves returns a refusal unless the file has this token.
func (f TokenFile) Proves(_ context.Context, token string) error {
	text, err := userfile.Read(string(f), userfile.MaxCredentials)
	want := strings.TrimSpace(string(text))
	switch {
	case err != nil || len(want) < minTokenLen:
		return txn.Refusef(txn.ReasonUnauthenticated, "", "the coordinator's file %s must be "+
			"readable, and have at least %d characters", tokenFileName, minTokenLen)
	case subtle.ConstantTimeCompare([]byte(token), []byte(want)) != 1:
		return txn.Refusef(txn.ReasonUnauthenticated, "", "the token is not valid")
	}
	return nil
}

// SignIn implements serve.Config.SignIn.
func (f TokenFile) SignIn(next, refuse http.Handler) http.Handler {
	browser := coordinator.Caller{Name: tokenFileName,
		May: func(string, coordinator.Act) bool { return true }}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, err := os.Stat(string(f))
		switch path := r.URL.Path; {
		case errors.Is(err, fs.ErrNotExist):
			refuse.ServeHTTP(w, r)
		case path == "/" || path+"/" == console.Path || console.IsPublicPath(path):
			next.ServeHTTP(w, r)
		case !strings.HasPrefix(path, console.Path):
			refuse.ServeHTTP(w, r)
		case f.isSignedIn(r):
			next.ServeHTTP(w, r.WithContext(coordinator.WithCaller(r.Context(), browser)))
		default:
			http.Redirect(w, r, console.LoginPath, http.StatusSeeOther)
		}
	})
}

func (f TokenFile) isSignedIn(r *http.Request) bool {
	cookie, err := r.Cookie(console.CookieName)
	return err == nil && f.Proves(r.Context(), cookie.Value) == nil
}
