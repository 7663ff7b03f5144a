package rig

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// Database is a resource, or the database of a log.
type Database struct {
	// Name is the resource's name, and Database the name at the server.
	Name, Database string

	// At PostgreSQL, Admin has the superuser's connections, which survive restarts and failovers.
	// Pool has the connections of AppRole, and Tx runs its branches on them.
	Admin, Pool *pgxpool.Pool
	Tx          *pgxtx.DB
	// AdminSQL, SQL and SQLTx are their equivalents at MariaDB.
	AdminSQL, SQL *sql.DB
	SQLTx         *sqltx.DB

	// These fields are nil unless the DatabaseConfig asks for them.
	MariaDB *mariahost.Server
	Standby *pghost.Server
	Proxy   *proxy.Postgres
	Sidecar *Process

	rig     *Rig
	config  DatabaseConfig
	primary atomic.Pointer[pghost.Server]
	// addr is empty if clients use the Unix socket.
	addr, mariaDBSocket string
}

func (r *Rig) createDatabases(ctx context.Context) error {
	configs := r.config.Databases
	if configs == nil {
		configs = make([]DatabaseConfig, 2)
	}
	for i, config := range configs {
		d := r.newDatabase(config, fmt.Sprintf("bank_%c", 'a'+i))
		r.Databases = append(r.Databases, d)
		var err error
		if config.MariaDB || config.MariaDBServer != nil || config.Markers {
			err = d.createAtMariaDB(ctx)
		} else if r.config.OneServer {
			err = d.createAtPostgres(ctx, 0)
		} else {
			err = d.createAtPostgres(ctx, i%logServerIndex)
		}
		if err != nil {
			return fmt.Errorf("create %s: %w", d.Name, err)
		}
	}
	return nil
}

func (r *Rig) newDatabase(config DatabaseConfig, defaultName string) *Database {
	d := &Database{Name: cmp.Or(config.Name, defaultName), rig: r, config: config}
	if d.Database = cmp.Or(config.Database, newUniqueName()); config.isPrivate() {
		d.Database = cmp.Or(config.Database, d.Name)
	}
	return d
}

func newUniqueName() string { return "test_" + strings.ToLower(rand.Text()[:10]) }

// Addr returns the HOST:PORT in the URLs, or "" if they use a Unix socket.
func (d *Database) Addr() string { return d.addr }

// AdminURL returns the superuser's URL, over the Unix socket.
func (d *Database) AdminURL() string {
	if d.MariaDB != nil {
		return d.formatURL(url.User("root"), "")
	}
	return d.Server().DSN(d.Database)
}

// URL returns the URL of a role for a driver. At PostgreSQL it has [Password] and a query.
func (d *Database) URL(role string) string {
	if d.MariaDB != nil {
		return d.formatURL(url.User(role), d.addr)
	}
	return d.formatURL(url.UserPassword(role, Password), d.addr)
}

// AppURL returns the [Database.URL] of AppRole.
func (d *Database) AppURL() string { return d.URL(AppRole) }

// FlagURL returns the URL of a role for gavel's flags, which reject passwords.
func (d *Database) FlagURL(role string) string {
	if d.MariaDB != nil {
		return d.URL(role)
	}
	return d.formatURL(url.User(role), d.addr) + "&gavel_password_file=" + d.rig.passwordFile()
}

// ResourceURL returns the coordinator's URL, for --resource and for the DSN of an adapter.
func (d *Database) ResourceURL() string {
	if d.MariaDB != nil {
		return d.FlagURL(CoordinatorRole)
	}
	return d.FlagURL(CoordinatorRole) + "&gavel_owner_role=" + OwnerRole
}

func (d *Database) formatURL(user *url.Userinfo, addr string) string {
	u := url.URL{Scheme: d.kind(), User: user, Host: addr, Path: "/" + d.Database}
	switch {
	case d.MariaDB == nil && addr == "":
		_, u.RawQuery, _ = strings.Cut(d.AdminURL(), "?")
	case d.MariaDB == nil:
		u.RawQuery = "sslmode=disable"
	case addr == "":
		u.RawQuery = "socket=" + d.mariaDBSocket
	}
	return u.String()
}

func (d *Database) kind() string {
	if d.MariaDB != nil {
		return "mysql"
	}
	return "postgres"
}

// Exec runs each text as the superuser.
func (d *Database) Exec(ctx context.Context, texts ...string) error {
	if d.MariaDB != nil {
		return d.MariaDB.Exec(ctx, append([]string{"USE " + d.Database}, texts...)...)
	}
	for _, text := range texts {
		if _, err := d.Admin.Exec(ctx, text); err != nil {
			return fmt.Errorf("%s: %s: %w", d.Name, text, err)
		}
	}
	return nil
}

// QueryColumn runs a query with one column as the superuser.
func QueryColumn[T any](ctx context.Context, d *Database, query string, args ...any) ([]T, error) {
	return queryRows(ctx, d, func(value *T) []any { return []any{value} }, query, args...)
}

// QueryValue is [QueryColumn] for a query with one row.
func QueryValue[T any](ctx context.Context, d *Database, query string, args ...any) (T, error) {
	values, err := QueryColumn[T](ctx, d, query, args...)
	if err == nil && len(values) != 1 {
		err = fmt.Errorf("the query must return one row (got %d)", len(values))
	}
	if err != nil {
		return *new(T), fmt.Errorf("%s: %s: %w", d.Name, query, err)
	}
	return values[0], nil
}

// queryRows scans each row into the fields of a new T.
func queryRows[T any](
	ctx context.Context, d *Database, fields func(*T) []any, query string, args ...any,
) (all []T, err error) {
	if d.MariaDB == nil {
		rows, _ := d.Admin.Query(ctx, query, args...) // CollectRows returns the error.
		return pgx.CollectRows(rows, func(row pgx.CollectableRow) (value T, err error) {
			err = row.Scan(fields(&value)...)
			return value, err
		})
	}
	rows, err := d.AdminSQL.QueryContext(ctx, query, args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var value T
		if err := rows.Scan(fields(&value)...); err != nil {
			return nil, err
		}
		all = append(all, value)
	}
	return all, rows.Err()
}

// ListPrepared returns the prepared names in the database, except for the empty transactions with
// which coordinators check it.
func (d *Database) ListPrepared(ctx context.Context) ([]string, error) {
	if d.MariaDB != nil {
		return d.listXABranches(ctx)
	}
	return QueryColumn[string](ctx, d, `SELECT gid FROM pg_prepared_xacts
		WHERE database = current_database() AND gid NOT LIKE 'gavelprobe.%' ORDER BY gid`)
}
