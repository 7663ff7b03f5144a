package mysql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/internal/mysql/mylogin"
	"github.com/gavel-tx/gavel/internal/mysql/mysettings"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/participant/login"
)

// session is one connection to a verified server. It belongs to one goroutine at a time.
type session struct {
	*sql.Conn
	// id is the CONNECTION_ID().
	id uint64
	// account is the CURRENT_USER(), quoted for SQL.
	account string
	// resolverLock is the lock under which this session may finish branches; see joinWorkers.
	resolverLock *sqlresource.Right[*session]
	// workerLock is the name of the session's worker lock, as an SQL literal.
	workerLock string
	// database is the server's name for the current database. databaseID is its Identity.Database.
	database   string
	databaseID uint32
	// broken is set if the connection was lost, or its state is unknown.
	broken bool
}

// trackError marks the session as broken if err makes it unusable, and returns err. That includes
// ErrStatementLog: a session keeps its initial binlog_format even after the server is reconfigured.
func (s *session) trackError(err error) error {
	if xabranch.Broken(err) || errors.Is(err, xabranch.ErrStatementLog) {
		s.broken = true
	}
	return err
}

// Lost implements sqlresource.Session. A session stays open without privileges after its account is
// dropped. So a permission error also requires reconnecting with the current credentials.
func (s *session) Lost(err error) bool {
	_ = s.trackError(err)
	number := xabranch.Number(err)
	return s.broken || number == numRecoverDenied || number == numTableDenied
}

// numTableDenied is the server's error for a missing privilege on a table.
const numTableDenied = 1142

// numRecoverDenied is XAER_RMERR, which MySQL 8.4 returns for XA RECOVER without the privilege.
const numRecoverDenied = 1401

// Idle implements sqlresource.Session. The adapter never leaves a transaction open.
func (s *session) Idle() bool { return true }

// Discard implements sqlresource.Session.
func (s *session) Discard() <-chan struct{} {
	xabranch.Discard(s.Conn)
	return nil
}

// connector opens connections and verifies their server.
type connector struct {
	db     *sql.DB
	c      Config
	past   *sqlresource.Past
	spares *sqlresource.Spares[*session]
}

func newConnector(c Config) (*connector, error) {
	if _, err := mysql.ParseDSN(c.DSN); err != nil {
		return nil, fmt.Errorf("mysql: the DSN of %s cannot be read", c.Name)
	}
	db := sql.OpenDB(mylogin.Connector{DSN: c.DSN, Credentials: login.FuncOf(c.Credentials),
		Timeout: c.ConnectTimeout, Adjust: func(my *mysql.Config) { my.MultiStatements = false }})
	return &connector{db: db, c: c}, nil
}

// settings apply only to the adapter's sessions. The lock timeouts, in seconds, bound the wait for
// a backup or for DDL. A statement that times out is retried. The isolation level uses SET
// TRANSACTION because the name of its variable differs between servers.
var settings = []string{
	setLockTimeouts,
	`SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED`,
}

const setLockTimeouts = `SET SESSION innodb_lock_wait_timeout = 5, lock_wait_timeout = 5`

// numUnknownVariable is the server's error for a setting that it does not have.
const numUnknownVariable = 1193

// numNoTable is the server's error for a table that is not there.
const numNoTable = 1146

// numNotAllowed is the error number of a missing privilege on a table.
const numNotAllowed = 1142

// dial connects without identifying the server.
func (k *connector) dial(ctx context.Context) (*session, error) {
	conn, err := k.db.Conn(ctx)
	if err != nil {
		return nil, fmt.Errorf("mysql: connect: %w", markRejectedLogin(err))
	}
	ctx, cancel := context.WithTimeout(ctx, k.c.ConnectTimeout)
	defer cancel()
	s := &session{Conn: conn}
	err = mysettings.Set(ctx, conn)
	for _, setting := range settings {
		if err == nil {
			_, err = conn.ExecContext(ctx, setting)
		}
	}
	if err == nil {
		var account string
		err = conn.QueryRowContext(ctx, "SELECT CONNECTION_ID(), CURRENT_USER()").
			Scan(&s.id, &account)
		s.account = quoteAccount(account)
	}
	if err != nil {
		xabranch.Discard(conn)
		return nil, fmt.Errorf("mysql: connect: %w", err)
	}
	return s, nil
}

// quoteAccount converts user@host to 'user'@'host'. Only the user name can contain an @.
func quoteAccount(account string) string {
	at := max(strings.LastIndexByte(account, '@'), 0)
	quote := strings.NewReplacer("'", "''", `\`, `\\`).Replace
	return "'" + quote(account[:at]) + "'@'" + quote(strings.TrimPrefix(account[at:], "@")) + "'"
}

// connect opens a session, or takes a spare connection at a full server, and verifies its server.
func (k *connector) connect(ctx context.Context, purpose sqlresource.Purpose) (*session, error) {
	s, err := k.dial(ctx)
	if err != nil {
		s, err = k.spares.Take(ctx, purpose, err)
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, k.c.ConnectTimeout)
	defer cancel()
	place, err := k.identifyServer(ctx, s)
	if err != nil {
		xabranch.Discard(s.Conn)
		return nil, err
	}
	s.database, s.databaseID = place.Database, place.Identity.Database
	return s, nil
}

// identifyServer reads the identity and position of the session's server, and verifies them.
func (k *connector) identifyServer(ctx context.Context, s *session) (xabranch.Place, error) {
	_, before := k.past.Known()
	place, err := xabranch.Look(ctx, s.Conn)
	if err != nil {
		return place, fmt.Errorf("mysql: look at %s: %w", k.c.Name, s.trackError(err))
	}
	return place, k.verifyServer(place, before)
}
