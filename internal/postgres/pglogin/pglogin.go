// Package pglogin makes the configuration of one new connection to PostgreSQL, with the current
// credentials.
//
// pgx reads the password file, the service file and the files of TLS when it parses a DSN, and
// never again. So a parsed configuration must not be kept for later connections.
package pglogin

import (
	"cmp"
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/participant/login"
)

// Config calls credentials, which may be nil, and parses the DSN. The caller owns the result.
// Parameters of pgxpool are ignored. An error wraps [login.ErrUnavailable], and contains no secret.
func Config(ctx context.Context, dsn string, credentials login.Source) (*pgx.ConnConfig, error) {
	c, err := login.FuncOf(credentials).Get(ctx, dsn)
	if err != nil {
		return nil, err
	}
	return parse(c)
}

// Renew is [Config] for a caller that has the configuration of an earlier connection, and no DSN.
// It may change and return that configuration.
func Renew(
	ctx context.Context, earlier *pgx.ConnConfig, credentials login.Source,
) (*pgx.ConnConfig, error) {
	c, err := login.FuncOf(credentials).Get(ctx, "")
	switch {
	case err != nil:
		return nil, err
	case c.DSN != "":
		return parse(c)
	}
	return override(earlier, c), nil
}

func parse(c login.Credentials) (*pgx.ConnConfig, error) {
	parsed, err := ParseDSN(c.DSN)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", login.ErrUnavailable, err)
	}
	return override(parsed.ConnConfig, c), nil
}

func override(config *pgx.ConnConfig, c login.Credentials) *pgx.ConnConfig {
	config.User, config.Password = cmp.Or(c.User, config.User), cmp.Or(c.Password, config.Password)
	return config
}
