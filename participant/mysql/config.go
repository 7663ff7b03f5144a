package mysql

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/mysql/mylogin"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/txn"
)

// Config configures the connection to one database. It contains secrets, and prints without them.
type Config struct {
	// Name is the resource's registered name. It appears in messages.
	Name string
	// DSN is the address in the driver's format, USER:PASSWORD@tcp(HOST:PORT)/DATABASE. The
	// database is required. It may also be an address that gavel init writes: env:NAME, file:PATH,
	// or a mysql:// URL with gavel_password_file.
	DSN string
	// Credentials is called before each new connection. With allowCleartextPasswords, which tokens
	// need, its password is only sent over TLS or a Unix socket. Defaults to the credentials in the
	// DSN.
	Credentials login.Source
	// Experimental allows a MySQL before 8.0.30, which may lose prepared branches in a crash.
	Experimental bool
	// MaxConns bounds the connections that finish and list branches, from 1 to 64. One more is held
	// per log. Defaults to 16.
	MaxConns int
	// MaxServerConns limits the connections of all resources of this process at the database's
	// server. The lowest value among those resources applies, but each resource always gets two
	// connections. Defaults to gavel_max_connections in the DSN, or half of the server's limit.
	MaxServerConns int
	// ConnectTimeout bounds one attempt to connect. Defaults to 5 s.
	ConnectTimeout time.Duration
	// OldAfter is the age at which Describe reports prepared transactions whose session has ended.
	// Defaults to an hour.
	OldAfter time.Duration
	// Expect is the registered identity. Defaults to the identity of the first connection.
	Expect txn.Identity
	// Seen is the highest position previously observed at the database. Defaults to none.
	Seen txn.Position
}

// Validate returns all faults at once.
func (c Config) Validate() error {
	var faults []error
	// The driver's error may hold the password, and is not shown.
	if _, err := dsn.ResolveConfig(&c.DSN, &c.Credentials, mylogin.ParseURL); err != nil {
		faults = append(faults, fmt.Errorf("mysql: %w", err))
	} else if my, err := mysql.ParseDSN(c.DSN); err != nil {
		faults = append(faults, errors.New("mysql: DSN must have the form "+
			"USER:PASSWORD@tcp(HOST:PORT)/DATABASE"))
	} else if my.DBName == "" {
		faults = append(faults, errors.New("mysql: DSN must name a database"))
	}
	if c.OldAfter < 0 {
		faults = append(faults, fmt.Errorf("mysql: OldAfter must not be negative (got %v)",
			c.OldAfter))
	}
	return c.limits().Validate("mysql", faults...)
}

func (c Config) limits() sqlresource.Limits {
	return sqlresource.Limits{Name: c.Name, MaxConns: c.MaxConns, MaxServerConns: c.MaxServerConns,
		ConnectTimeout: c.ConnectTimeout}
}

// String returns the configuration without secrets: the user and the address, and no parameter of
// the DSN.
func (c Config) String() string {
	my, err := mysql.ParseDSN(c.DSN)
	if err != nil {
		return fmt.Sprintf("mysql %s (unreadable DSN)", c.Name)
	}
	return fmt.Sprintf("mysql %s (%s@%s/%s)", c.Name, my.User, my.Addr, my.DBName)
}

// GoString keeps the secrets out of %#v too.
func (c Config) GoString() string { return c.String() }

// LogValue keeps the secrets out of structured logs.
func (c Config) LogValue() slog.Value { return slog.StringValue(c.String()) }
