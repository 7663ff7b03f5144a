package postgres

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/internal/postgres/pgsettings"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

// session is a connection to a verified server. It belongs to one goroutine at a time.
type session struct {
	*pgconn.PgConn
	// workerOf is the resolver lock under which this session may finish branches. See
	// acquireWorkerLock.
	workerOf *sqlresource.Right[*session]
	// hasMarkers caches that the database has a usable marker table.
	hasMarkers bool
	// hasMarkSeed caches the result of createMarkSeed. A crash also ends the session.
	hasMarkSeed bool
	// identity and timeline describe the server, which is a primary, and do not change.
	identity txn.Identity
	timeline uint32
	// idleSQL is the statement that queryIdle has prepared, or empty.
	idleSQL string
	// stopListening is set for a control session, whose connection belongs to the goroutine of
	// outbox.listen. It returns when that goroutine has ended.
	stopListening func()
	// hasEnded is set when a control session can no longer listen.
	hasEnded atomic.Bool
}

// codeUndefinedObject is the SQLSTATE of queries in a session whose login was dropped.
const codeUndefinedObject = "42704"

// Lost implements sqlresource.Session. A session stays open after its login role is dropped or
// replaced. Both cases require reconnecting with the current credentials.
//
// acquireWorkerLock and replaceEndedControl handle the end of a control session. If this process
// reacted at once, it could compete with a newer epoch that has just terminated the session.
func (s *session) Lost(err error) bool {
	if s.stopListening != nil {
		return false
	}
	return s.IsClosed() || errors.Is(err, errLoginReplaced) || errors.Is(err, errOldPrimary) ||
		pgbranch.SQLState(err) == codeUndefinedObject
}

var errLoginReplaced = errors.New("postgres: the session's login was replaced")

// checkLogin returns errLoginReplaced if the credentials now name another user than the session's.
// If the credentials are unavailable, the session is kept.
func (k *connector) checkLogin(ctx context.Context, s *session) error {
	if config, err := k.configure(ctx); err == nil && config.User != s.CustomData()[userKey] {
		return errLoginReplaced
	}
	return nil
}

// Idle implements sqlresource.Session.
func (s *session) Idle() bool { return s.TxStatus() == 'I' }

// Discard implements sqlresource.Session. pgconn finishes closing the connection in the background.
func (s *session) Discard() <-chan struct{} {
	if s.stopListening != nil {
		s.stopListening()
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	// If the server cannot be notified, the connection is closed anyway.
	_ = s.Close(ctx)
	return s.CleanupDone()
}

// closeTimeout limits the graceful shutdown of a connection.
const closeTimeout = 5 * time.Second

// closeConn closes a plain connection, and waits for the cleanup.
func closeConn(conn *pgconn.PgConn) { <-(&session{PgConn: conn}).Discard() }

// connector opens connections and verifies their server.
type connector struct {
	c      Config
	past   *sqlresource.Past
	spares *sqlresource.Spares[*session]
	// readOnly is set for a [ReadOnly] resource, and does not change.
	readOnly bool
	// finisher holds the string that [Resource.Finisher] returns. Copies of a connector share it.
	finisher *atomic.Value
	// adjust changes the configuration of each connection. It may be nil.
	adjust func(*pgconn.Config)
}

func newConnector(c Config) (*connector, error) {
	if _, err := pglogin.ParseDSN(c.DSN); err != nil {
		return nil, fmt.Errorf("postgres: %s: %w", c.Name, err)
	}
	return &connector{c: c, finisher: &atomic.Value{}}, nil
}

// configure returns the configuration of one new connection, with the current credentials.
func (k *connector) configure(ctx context.Context) (*pgconn.Config, error) {
	parsed, err := pglogin.Config(ctx, k.c.DSN, k.c.Credentials)
	if err != nil {
		return nil, fmt.Errorf("postgres: connect: %w", err)
	}
	config := &parsed.Config
	if k.adjust != nil {
		k.adjust(config)
	}
	pgsettings.Configure(config)
	// Set this at start-up: a short default timeout could cancel even the SET that disables it.
	config.RuntimeParams["statement_timeout"] = "0"
	return config, nil
}

// quoteLiteral quotes text for a connector's sessions, which use standard_conforming_strings.
// pgconn's EscapeString fails for SQL_ASCII databases.
func quoteLiteral(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }

// ErrPooler is returned if the address points to a connection pooler. Other clients would share the
// session, including the advisory locks that let only one process finish branches.
var ErrPooler error = poolerError{}

type poolerError struct{}

func (poolerError) Error() string {
	return "the address leads to a pooler, such as pgbouncer: gavel's own connections must lead " +
		"to the server itself"
}

// SQLState classifies the error as one that only an operator can fix.
func (poolerError) SQLState() string { return codeProtocolViolation }

// codeProtocolViolation is the SQLSTATE with which pgbouncer rejects unknown start-up settings.
const codeProtocolViolation = "08P01"

// rejectPooler returns ErrPooler unless conn is connected directly to the server.
func (k *connector) rejectPooler(ctx context.Context, conn *pgconn.PgConn) error {
	pooled, err := pgbranch.Pooled(ctx, conn)
	if err == nil && pooled {
		err = ErrPooler
	}
	return err
}

// hasPasswordKey is the CustomData key that records whether a connection was given a password.
const hasPasswordKey = "gavel.has_password"

// userKey is the CustomData key of the user name that a connection was opened with.
const userKey = "gavel.user"

// codeTooManyConnections is the SQLSTATE of a server, database or role without a free connection.
const codeTooManyConnections = "53300"

// dial connects without identifying the server.
func (k *connector) dial(ctx context.Context, application string) (*pgconn.PgConn, error) {
	config, err := k.configure(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, k.c.ConnectTimeout)
	defer cancel()
	config.RuntimeParams["application_name"] = application
	conn, err := pgconn.ConnectConfig(ctx, config)
	if err == nil {
		conn.CustomData()[hasPasswordKey] = config.Password != ""
		conn.CustomData()[userKey] = config.User
		if err = k.rejectPooler(ctx, conn); err == nil {
			err = k.recordFinisher(ctx, conn)
		}
		if err != nil {
			closeConn(conn)
		}
	}
	switch pgbranch.SQLState(err) {
	case codeProtocolViolation:
		err = fmt.Errorf("%w: %w", ErrPooler, err)
	case codeTooManyConnections:
		err = fmt.Errorf("%w (fix: terminate sessions that wait for locks, and reserve "+
			"connections as gavel init shows)", err)
	}
	if err != nil {
		return nil, fmt.Errorf("postgres: connect: %w", pglogin.ExplainError(err))
	}
	return conn, nil
}

// connect dials, and verifies the server against the known identity and position.
func (k *connector) connect(ctx context.Context, application string) (*session, error) {
	conn, err := k.dial(ctx, application)
	if err != nil {
		return nil, err
	}
	return k.verifyConn(ctx, conn)
}

// verifyConn returns the session of a connection, or closes the connection.
func (k *connector) verifyConn(ctx context.Context, conn *pgconn.PgConn) (*session, error) {
	ctx, cancel := context.WithTimeout(ctx, k.c.ConnectTimeout)
	defer cancel()
	_, before := k.past.Known()
	place, err := pgbranch.Look(ctx, conn)
	if err == nil {
		err = k.verifyServer(place, before)
	}
	s := &session{PgConn: conn, identity: place.Identity, timeline: place.Position.Timeline}
	if err != nil {
		<-s.Discard()
		return nil, err
	}
	return s, nil
}

// serverSQL returns the start time, which distinguishes copies of a server, and the number of
// connections for ordinary roles. reserved_connections exists from version 16 on.
const serverSQL = `SELECT extract(epoch FROM pg_postmaster_start_time()),
	current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
		- coalesce(current_setting('reserved_connections', true)::int, 0)`

// lockTimeoutSQL limits a session's lock waits. Otherwise a locked table would occupy the sessions
// that finish branches. A client timeout is not enough: the backend keeps waiting after its client
// has disconnected. The limit does not apply to the wait for a synchronous standby.
const lockTimeoutSQL = "SET lock_timeout = 500; "

// connectPooled implements sqlresource.Dialect.
func (k *connector) connectPooled(
	ctx context.Context,
) (s *session, server sqlresource.Server, err error) {
	if s, err = k.connectOrTakeSpare(ctx, "gavel", sqlresource.ForPool); err != nil {
		return nil, server, err
	}
	ctx, cancel := context.WithTimeout(ctx, k.c.ConnectTimeout)
	defer cancel()
	rows, err := queryRows(ctx, s.PgConn, lockTimeoutSQL+serverSQL)
	if err == nil {
		server.ID = fmt.Sprintf("postgres %d %s", s.identity.System, rows[0][0])
		server.MaxConns, err = strconv.Atoi(rows[0][1])
	}
	if err != nil {
		<-s.Discard()
		return nil, server, fmt.Errorf("postgres: read max_connections: %w", err)
	}
	return s, server, nil
}
