package relay

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/internal/postgres/pgsettings"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/participant/postgres"
)

// The values of application_name.
const (
	workerName  = "gavel relay"
	leaseName   = "gavel relay lease"
	commandName = "gavel outbox"
)

// Database is a PostgreSQL database with an outbox. Do not print it: DSN may contain a password.
type Database struct {
	DSN string
	// Credentials is called before each new connection, or is nil.
	Credentials login.Func
}

// connect makes a session that no setting of the role or database ends.
func connect(ctx context.Context, db Database, name string) (*pgx.Conn, error) {
	config, err := pglogin.Config(ctx, db.DSN, db.Credentials)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	pgsettings.Configure(&config.Config)
	for name, value := range map[string]string{"application_name": name, "statement_timeout": "0",
		// The session of a machine that is gone stays until the server notices.
		"tcp_keepalives_idle": "10", "tcp_keepalives_interval": "5", "tcp_keepalives_count": "4"} {
		config.RuntimeParams[name] = value
	}
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return nil, pglogin.ExplainError(err)
	}
	pooled, err := pgbranch.Pooled(ctx, conn.PgConn())
	if err == nil && pooled {
		err = postgres.ErrPooler
	}
	if err != nil {
		_ = conn.Close(ctx)
		return nil, fmt.Errorf("connect: %w", err)
	}
	return conn, nil
}

// connect refuses another database at another address, where the file of the URL may lead by now.
// The resource refuses that database too. A replacement at the same address is the operator's.
func (r *Relay) connect(ctx context.Context, name string) (*pgx.Conn, error) {
	conn, err := connect(ctx, r.cfg.Database, name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	c := conn.Config()
	address := fmt.Sprintf("%s:%d/%s", c.Host, c.Port, c.Database)
	var identity string
	err = conn.QueryRow(ctx, identitySQL, pgx.QueryExecModeExec).Scan(&identity)
	if err == nil && r.address != "" && address != r.address && identity != r.identity {
		err = fmt.Errorf("%s is another database than %s", address, r.address)
	}
	if err != nil {
		disconnect(conn)
		return nil, fmt.Errorf("connect: %w", err)
	}
	r.address, r.identity = address, identity
	return conn, nil
}

const identitySQL = `SELECT (pg_control_system()).system_identifier || '/' || oid
	FROM pg_database WHERE datname = current_database()`

func disconnect(conn *pgx.Conn) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = conn.Close(ctx) // a server that cannot be notified sees the end of the connection
	<-conn.PgConn().CleanupDone()
}
