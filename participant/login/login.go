// Package login lets a program supply credentials that change while it runs.
//
// Passwords are rotated, and the tokens of RDS IAM or Cloud SQL expire within minutes. So each
// package that connects to a database has a field Credentials in its Config, and calls that [Func]
// before each new connection:
//
//	cfg.Credentials = login.Func(func(ctx context.Context) (login.Credentials, error) {
//		token, err := buildToken(ctx)
//		return login.Credentials{Password: token}, err
//	})
//
// With or without a Func, the files that a PostgreSQL DSN names (passfile, sslcert, sslkey,
// sslrootcert) are read again for each new connection. Open connections stay as they are.
package login

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"
)

// Timeout bounds one call of a [Func]. It does not count towards the timeout of the connection.
const Timeout = 30 * time.Second

// ErrUnavailable is wrapped by the error of a connection that was not attempted, because its
// credentials could not be obtained. The next connection asks for them again.
var ErrUnavailable = errors.New("the credentials are not available")

// Credentials are what one new connection logs in with. They print without secrets.
type Credentials struct {
	// DSN replaces the configured DSN and has the same form. It must lead to the same database,
	// because the identity checks still apply. Defaults to the configured DSN.
	DSN string
	// User is the login user. If it changes, it needs the roles that docs/reference/credentials.md
	// describes. Defaults to the user in the DSN.
	User string
	// Password is the login password, without escaping. Defaults to the password in the DSN.
	Password string
}

// String returns a description that contains only the user name.
func (c Credentials) String() string { return fmt.Sprintf("credentials of user %q", c.User) }

// GoString keeps the secrets out of %#v too.
func (c Credentials) GoString() string { return c.String() }

// LogValue keeps the secrets out of structured logs.
func (c Credentials) LogValue() slog.Value { return slog.StringValue(c.String()) }

// Func returns the credentials for one new connection. It is called concurrently, and must return
// when ctx is cancelled. gavel does not cache the result, so a slow or costly function needs its
// own cache. An error fails only that connection; its text is shown to operators, and must contain
// no secret.
type Func func(ctx context.Context) (Credentials, error)

// Source holds a [Func] in a Config. It is an interface because a field of function type would make
// Config values incomparable with ==.
type Source interface{ toFunc() Func }

func (f Func) toFunc() Func { return f }

// FuncOf returns the function of s, or nil if it has none.
func FuncOf(s Source) Func {
	if s == nil {
		return nil
	}
	return s.toFunc()
}

// Get calls f for at most [Timeout], and returns credentials whose DSN defaults to dsn. f may be
// nil. An error wraps [ErrUnavailable] and the error of f.
func (f Func) Get(ctx context.Context, dsn string) (Credentials, error) {
	if f == nil {
		return Credentials{DSN: dsn}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	c, err := f(ctx)
	if err != nil {
		return Credentials{}, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	c.DSN = cmp.Or(c.DSN, dsn)
	return c, nil
}
