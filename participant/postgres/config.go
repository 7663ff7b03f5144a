package postgres

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/txn"
)

// Config configures the connection to one database. Printing a Config omits its secrets.
type Config struct {
	// Name is the resource's registered name. It appears in messages.
	Name string
	// DSN is a pgx connection string or URL. It may also be an address that gavel init writes:
	// env:NAME, file:PATH, or a URL with gavel_password_file and gavel_owner_role.
	DSN string
	// Credentials is called before each new connection. Defaults to the DSN's credentials; any
	// files that the DSN names are reread each time.
	Credentials login.Source
	// OwnerRole is the role that owns the applications' branches. The adapter finishes them under
	// SET ROLE. If it is empty, the login role is tried first. Branches with another owner are
	// looked up in pg_prepared_xacts, and finished if the login role is a member of that owner.
	OwnerRole string
	// MaxConns limits the connections that finish and list branches, from 1 to 64. Each log uses
	// one additional connection. Each COMMIT PREPARED waits for a disk flush, which concurrent
	// connections can share. Defaults to 16.
	MaxConns int
	// MaxServerConns limits the connections of all resources of this process at the database's
	// server. The lowest value among those resources applies, but each resource always gets two
	// connections. Defaults to gavel_max_connections in the DSN, or half of the server's limit.
	MaxServerConns int
	// ConnectTimeout bounds one attempt to connect. Defaults to 5 s.
	ConnectTimeout time.Duration
	// OldAfter is the age at which Describe reports a prepared transaction, with its owner and the
	// sessions that it blocks. Defaults to 1 h.
	OldAfter time.Duration
	// Expect is the registered identity. Defaults to the identity of the first connection.
	Expect txn.Identity
	// Seen is the highest WAL position that the database has ever reported. Defaults to none.
	Seen txn.Position
}

// Validate returns all faults at once.
func (c Config) Validate() error {
	_, err := dsn.ResolveConfig(&c.DSN, &c.Credentials, dsn.ParsePostgres)
	if err == nil {
		_, err = pglogin.ParseDSN(c.DSN)
	}
	if err != nil {
		err = fmt.Errorf("postgres: %w", err)
	}
	if c.OldAfter < 0 {
		err = errors.Join(err, fmt.Errorf("postgres: OldAfter must not be negative (got %v)",
			c.OldAfter))
	}
	return c.limits().Validate("postgres", err)
}

func (c Config) limits() sqlresource.Limits {
	return sqlresource.Limits{Name: c.Name, MaxConns: c.MaxConns, MaxServerConns: c.MaxServerConns,
		ConnectTimeout: c.ConnectTimeout}
}

// String returns the configuration without secrets: the user and the address, and no parameter of
// the DSN.
func (c Config) String() string {
	parsed, err := pglogin.ParseDSN(c.DSN)
	if err != nil {
		return fmt.Sprintf("postgres %s (unreadable DSN)", c.Name)
	}
	pg := parsed.ConnConfig
	return fmt.Sprintf("postgres %s (%s@%s:%d/%s)", c.Name, pg.User, pg.Host, pg.Port, pg.Database)
}

// GoString keeps the secrets out of %#v too.
func (c Config) GoString() string { return c.String() }

// LogValue keeps the secrets out of structured logs.
func (c Config) LogValue() slog.Value { return slog.StringValue(c.String()) }
