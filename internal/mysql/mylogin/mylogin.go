// Package mylogin makes connections to MariaDB and MySQL with the current credentials.
package mylogin

import (
	"cmp"
	"context"
	"database/sql/driver"
	"fmt"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/participant/login"
)

// The errors of the driver about a DSN may hold the password, and are not shown.
var (
	errBadDSN = fmt.Errorf("%w: the DSN cannot be parsed", login.ErrUnavailable)
	// A token is sent as it is, by the plugin mysql_clear_password. With tls=preferred, a machine
	// on the way could switch the encryption off.
	errCleartext = fmt.Errorf("%w: allowCleartextPasswords would send the password without "+
		"encryption; add tls=true to the address", login.ErrUnavailable)
)

// Connector is a driver.Connector that asks for the credentials before each connection.
type Connector struct {
	DSN string
	// Credentials may be nil.
	Credentials login.Func
	// Timeout bounds a connection, without the call of Credentials. It must be positive.
	Timeout time.Duration
	// Adjust changes the configuration of each connection.
	Adjust func(*mysql.Config)
}

// Connect returns an error that wraps [login.ErrUnavailable] if it has sent nothing.
func (k Connector) Connect(ctx context.Context) (driver.Conn, error) {
	c, err := k.Credentials.Get(ctx, k.DSN)
	if err != nil {
		return nil, err
	}
	config, err := mysql.ParseDSN(c.DSN)
	if err != nil {
		return nil, errBadDSN
	}
	if c.Password != "" && config.AllowCleartextPasswords && !isPrivate(config) {
		return nil, errCleartext
	}
	config.User, config.Passwd = cmp.Or(c.User, config.User), cmp.Or(c.Password, config.Passwd)
	config.Logger = &mysql.NopLogger{} // each loss is returned as an error
	config.Timeout = k.Timeout
	k.Adjust(config)
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, errBadDSN
	}
	ctx, cancel := context.WithTimeout(ctx, k.Timeout)
	defer cancel()
	return connector.Connect(ctx)
}

// Driver implements driver.Connector.
func (Connector) Driver() driver.Driver { return mysql.MySQLDriver{} }

// isPrivate reports whether the connection is certain to be encrypted, or uses a Unix socket.
func isPrivate(c *mysql.Config) bool {
	return c.Net == "unix" || c.TLS != nil && !c.AllowFallbackToPlaintext
}
