package pgsession

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/internal/postgres/pgopening"
	"github.com/gavel-tx/gavel/internal/postgres/pgsettings"
	"github.com/gavel-tx/gavel/internal/postgres/pgvalues"
	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/txn"
)

// ProbeEnder rolls back a prepared test transaction as the role that finishes branches. The
// transaction has ended when EndProbe returns nil. [postgres.Resource] implements it.
type ProbeEnder interface {
	EndProbe(ctx context.Context, name string) error
}

// Config configures the sessions. It contains secrets.
type Config struct {
	// DSN is a pgx connection string or URL. Client SQL runs as its role.
	DSN string
	// Credentials is called before each new connection. Defaults to the DSN's credentials; any
	// files that the DSN names are reread each time.
	Credentials login.Source
	// OwnerRole is the role that owns prepared branches. Defaults to the DSN's role, which is also
	// the fallback if OwnerRole cannot be used: see [pgbranch.PrepareOptions].
	OwnerRole string
	// Finisher is the role that finishes branches. If it cannot assume the owner role, no session
	// is opened. If the grant is revoked later, branches vote No. Defaults to no check.
	Finisher string
	// CurrentFinisher, such as a [postgres.Resource], supplies a finisher role that can change. A
	// non-empty result overrides Finisher. Defaults to none.
	CurrentFinisher interface{ Finisher() string }
	// Probes, if not nil, makes Checks prepare a test transaction as the DSN's role, which Probes
	// then rolls back. Defaults to no test.
	Probes ProbeEnder
	// ReadOnly is for a [postgres.ReadOnly]: branches begin READ ONLY, and none is prepared. The
	// server may be a standby then.
	ReadOnly bool
	// MaxSessions limits concurrent sessions. The pool has one extra connection, for checks or for
	// the cleanup of a finished session. Defaults to session.DefaultSessions.
	MaxSessions int
	// Idle is the server's idle timeout for an unprepared branch. It protects against a hang of
	// this process, so it should exceed the idle timeout in session.Config. Defaults to twice
	// session.DefaultIdle.
	Idle time.Duration
	// ConnectTimeout bounds one attempt to connect. Defaults to 5 s.
	ConnectTimeout time.Duration
}

func (c Config) withDefaults() Config {
	c.MaxSessions = cmp.Or(c.MaxSessions, session.DefaultSessions)
	c.Idle = cmp.Or(c.Idle, 2*session.DefaultIdle)
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, 5*time.Second)
	return c
}

// Database opens sessions at a PostgreSQL database. It is a session.Database.
type Database struct {
	cfg  Config
	pool *pgxpool.Pool
	role string
	// formats holds the statements that set the value formats after each BEGIN.
	formats string
}

var _ session.Database = (*Database)(nil)

// New creates a Database without connecting, so a participant can start while its database is down.
func New(c Config) (*Database, error) {
	c = c.withDefaults()
	if c.MaxSessions < 0 || c.Idle < 0 || c.ConnectTimeout < 0 {
		return nil, errors.New("pgsession: a limit is negative")
	}
	db, err := dsn.ResolveConfig(&c.DSN, &c.Credentials, dsn.ParsePostgres)
	if err != nil {
		return nil, fmt.Errorf("pgsession: %w", err)
	}
	c.OwnerRole, c.ReadOnly = cmp.Or(c.OwnerRole, db.OwnerRole), c.ReadOnly || db.ReadOnly
	cfg, err := pglogin.ParseDSN(c.DSN)
	if err != nil {
		return nil, fmt.Errorf("pgsession: %w", err)
	}
	d := &Database{cfg: c, role: cfg.ConnConfig.User}
	cfg.MaxConns, cfg.MinConns = int32(c.MaxSessions)+1, 0
	d.formats = pgsettings.ConfigureClient(&cfg.ConnConfig.Config)
	cfg.BeforeConnect = d.configureConn
	cfg.AfterConnect = d.verifyConn
	cfg.AfterRelease = d.resetConn
	cfg.MaxConnIdleTime = min(cfg.MaxConnIdleTime, time.Minute)
	pglogin.ReplaceDroppedLogins(cfg, c.Credentials)
	if d.pool, err = pgxpool.NewWithConfig(context.Background(), cfg); err != nil {
		return nil, fmt.Errorf("pgsession: %w", err)
	}
	return d, nil
}

// configureConn rebuilds a new connection's configuration with the current credentials.
func (d *Database) configureConn(ctx context.Context, config *pgx.ConnConfig) error {
	current, err := pglogin.Config(ctx, d.cfg.DSN, d.cfg.Credentials)
	if err != nil {
		return err
	}
	*config = *current
	config.ConnectTimeout, config.BuildFrontend = d.cfg.ConnectTimeout, pgvalues.NewFrontend
	config.RuntimeParams["application_name"] = "gavel sql"
	pgsettings.ConfigureClient(&config.Config)
	return nil
}

// identityKey is the CustomData key of a connection's database identity.
const identityKey = "github.com/gavel-tx/gavel/internal/session/pgsession.identity"

// verifyConn rejects a new connection whose branches could not be prepared or finished.
func (d *Database) verifyConn(ctx context.Context, conn *pgx.Conn) error {
	// The role may have a custom search_path for client SQL.
	if err := execCommand(ctx, conn, "SET search_path = pg_catalog, pg_temp"); err != nil {
		return err
	}
	place, err := pgbranch.Look(ctx, conn.PgConn())
	if err != nil {
		return err
	}
	switch {
	case d.cfg.ReadOnly:
		conn.PgConn().CustomData()[identityKey] = place.ReadOnly().Identity
		return execCommand(ctx, conn, "RESET search_path")
	case place.Standby:
		return errors.New("the server is a standby; point the address at the primary")
	}
	conn.PgConn().CustomData()[identityKey] = place.Identity
	if err := pgbranch.Ownable(ctx, conn.PgConn(), d.prepareOptions()); err != nil {
		return err
	}
	return execCommand(ctx, conn, "RESET search_path")
}

// execCommand runs a command and discards its results.
func execCommand(ctx context.Context, conn *pgx.Conn, command string) error {
	_, err := conn.PgConn().Exec(ctx, command).ReadAll()
	return err
}

// cleanupTimeout limits the cleanup of a connection.
const cleanupTimeout = 5 * time.Second

// resetConn resets a connection for the next client. If it returns false, the pool closes it.
func (d *Database) resetConn(conn *pgx.Conn) bool {
	if conn.IsClosed() || conn.PgConn().TxStatus() != 'I' {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	return execCommand(ctx, conn, "DISCARD ALL") == nil
}

// openError is a refusal with the SQLSTATE of its cause, which may be empty.
type openError struct {
	error
	state string
}

func (e openError) Unwrap() error { return e.error }

// SQLState returns the server's code, as for a wrong password.
func (e openError) SQLState() string { return e.state }

// Open implements session.Database.
func (d *Database) Open(
	ctx context.Context, name txn.Name, o session.Options,
) (session.Conn, error) {
	var opening pgopening.Opening
	pooled, err := d.beginBranch(ctx, opening.Begin(pgbranch.BeginOptions{ID: name.ID(),
		ReadOnly:    o.ReadOnly || d.cfg.ReadOnly,
		IdleTimeout: d.cfg.Idle, Isolation: toIsolation(o.Isolation)}))
	if err != nil {
		return nil, openError{txn.Refusef(txn.ReasonNotReady, "", "no session can be opened: %v",
			err), pgbranch.SQLState(err)}
	}
	pg := pooled.Conn().PgConn()
	prepare := d.prepareOptions()
	prepare.Expect, _ = pg.CustomData()[identityKey].(txn.Identity)
	return &conn{pg: pg, name: name, release: pooled.Release, prepare: prepare,
		readOnly: d.cfg.ReadOnly, opening: opening}, nil
}

// prepareOptions returns the options that do not depend on the database's identity.
func (d *Database) prepareOptions() pgbranch.PrepareOptions {
	finisher := d.cfg.Finisher
	if d.cfg.CurrentFinisher != nil {
		finisher = cmp.Or(d.cfg.CurrentFinisher.Finisher(), finisher)
	}
	return pgbranch.PrepareOptions{Owner: txn.Owner{Role: d.cfg.OwnerRole, Finisher: finisher},
		WhyPrepared: "execute prepares every branch, even at a delegate"}
}

// beginBranch acquires a connection and begins a branch. If the connection is broken, it resets the
// pool and retries once, because a database restart breaks all idle connections.
func (d *Database) beginBranch(
	ctx context.Context, o pgbranch.BeginOptions,
) (*pgxpool.Conn, error) {
	for isRetry := false; ; isRetry = true {
		pooled, err := d.pool.Acquire(ctx)
		if err != nil {
			return nil, pglogin.ExplainError(err)
		}
		err = execCommand(ctx, pooled.Conn(), pgbranch.BeginSQL(o)+"; "+d.formats)
		if err == nil {
			return pooled, nil
		}
		broken := pooled.Conn().IsClosed()
		pooled.Release() // the pool closes a connection whose transaction is open
		if !broken || isRetry || ctx.Err() != nil {
			return nil, err
		}
		d.pool.Reset()
	}
}

func toIsolation(i session.Isolation) pgbranch.Isolation {
	switch i {
	case session.ReadCommitted:
		return pgbranch.ReadCommitted
	case session.RepeatableRead:
		return pgbranch.RepeatableRead
	case session.Serializable:
		return pgbranch.Serializable
	}
	return ""
}

// checkTimeout limits Checks, which leaves the caller time to describe the resource too.
const checkTimeout = time.Second

// Checks implements session.Database. Problems are warnings, not failures: if no session can be
// opened, transactions that connect to the database directly still work.
func (d *Database) Checks(ctx context.Context) []participant.Check {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	var super bool
	err := d.withConn(ctx, func(c *pgxpool.Conn) error {
		return c.QueryRow(ctx, `SELECT rolsuper FROM pg_catalog.pg_roles
			WHERE rolname OPERATOR(pg_catalog.=) session_user`, pgx.QueryExecModeExec).Scan(&super)
	})
	switch {
	case err != nil && ctx.Err() != nil:
		return []participant.Check{{Level: participant.LevelWarn,
			What: fmt.Sprintf("whether the SQL of clients can be run as role %s was not seen "+
				"within %s: all its connections are in use, or the database does not answer; "+
				"other transactions of the resource go on", d.role, checkTimeout),
			Fix: "if this lasts, allow more sessions, or see why the database does not answer"}}
	case err != nil:
		return []participant.Check{{Level: participant.LevelWarn,
			What: fmt.Sprintf("the SQL of clients cannot be run as role %s, and its sessions are "+
				"refused; other transactions of the resource go on: %v", d.role, err),
			Fix: "gavel doctor  # prints the fix for that URL"}}
	case super:
		return []participant.Check{{Level: participant.LevelWarn,
			What: fmt.Sprintf("the SQL of clients runs as role %s, a superuser", d.role),
			Fix:  "run it as a role that has only the rights that clients shall have"}}
	}
	found := []participant.Check{{Level: participant.LevelOK,
		What: fmt.Sprintf("the SQL of clients runs as role %s", d.role)}}
	if d.cfg.Probes == nil || d.cfg.ReadOnly {
		return found
	}
	return append(found, d.checkPrepare(ctx))
}

// Close implements session.Database.
func (d *Database) Close() error {
	d.pool.Close()
	return nil
}

// reasonOf returns the server's message and SQLSTATE, or the text of any other error.
func reasonOf(err error) (reason, sqlState string) {
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pg.Message, pg.Code
	}
	if _, ok := errors.AsType[*pgproto3.ExceededMaxBodyLenErr](err); ok {
		return fmt.Sprintf("a row is longer than %d bytes; select less of it",
			session.MaxRowLen), ""
	}
	return err.Error(), ""
}

func (d *Database) withConn(ctx context.Context, use func(*pgxpool.Conn) error) error {
	return pglogin.ExplainError(d.pool.AcquireFunc(ctx, use))
}
