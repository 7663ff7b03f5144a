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

	"github.com/gavel-tx/gavel/internal/pglogin"
	"github.com/gavel-tx/gavel/internal/pgopening"
	"github.com/gavel-tx/gavel/internal/pgsettings"
	"github.com/gavel-tx/gavel/internal/pgvalues"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/session"
	"github.com/gavel-tx/gavel/txn"
)

// ProbeEnder rolls a prepared transaction back as the process does that finishes branches. The
// transaction has ended when EndProbe returns nil. A [postgres.Resource] is one.
type ProbeEnder interface {
	EndProbe(ctx context.Context, name string) error
}

// Config is how sessions are opened. It contains secrets.
type Config struct {
	// DSN is a connection string or URL, as pgx takes them. Its role runs the SQL of clients.
	DSN string
	// Credentials is called before each new connection. Defaults to those of the DSN, whose files
	// are read again each time.
	Credentials login.Source
	// OwnerRole is the role that owns prepared branches. Defaults to the role of the DSN, which
	// also owns them where OwnerRole does not fit and it does: see [pgbranch.PrepareOptions].
	OwnerRole string
	// Finisher is the role that finishes them, which must be able to take the owner's. No session
	// is opened otherwise, and a grant that is lost later makes branches vote No. Defaults to no
	// check.
	Finisher string
	// CurrentFinisher, such as a [postgres.Resource], is for a finisher whose user can
	// change. A result that is not empty replaces Finisher. Defaults to none.
	CurrentFinisher interface{ Finisher() string }
	// Probes, if not nil, has Checks prepare a transaction as the role of the DSN, and ends it.
	// Defaults to not doing so.
	Probes ProbeEnder
	// ReadOnly is for a [postgres.ReadOnly]: branches begin READ ONLY, and none is prepared. The
	// server may be a standby then.
	ReadOnly bool
	// MaxSessions bounds the sessions. One connection more is for checks, and for a moment that of
	// a session which has just ended. Defaults to session.DefaultSessions.
	MaxSessions int
	// Idle is how long the server leaves a session idle that is not prepared. It is for when this
	// process hangs, and so should be longer than that of session.Config. Defaults to twice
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
	// formats are the statements that follow each BEGIN.
	formats string
}

var _ session.Database = (*Database)(nil)

// New does not connect: a participant starts also while its database is down.
func New(c Config) (*Database, error) {
	c = c.withDefaults()
	if c.MaxSessions < 0 || c.Idle < 0 || c.ConnectTimeout < 0 {
		return nil, errors.New("pgsession: a limit is negative")
	}
	cfg, err := pglogin.ParseDSN(c.DSN)
	if err != nil {
		return nil, fmt.Errorf("pgsession: %w", err)
	}
	d := &Database{cfg: c, role: cfg.ConnConfig.User}
	cfg.MaxConns, cfg.MinConns = int32(c.MaxSessions)+1, 0
	d.formats = pgsettings.ConfigureClient(&cfg.ConnConfig.Config)
	cfg.BeforeConnect = d.configure
	cfg.AfterConnect = d.admit
	cfg.AfterRelease = d.clean
	if d.pool, err = pgxpool.NewWithConfig(context.Background(), cfg); err != nil {
		return nil, fmt.Errorf("pgsession: %w", err)
	}
	return d, nil
}

// configure replaces the configuration of a new connection by one with the current credentials.
func (d *Database) configure(ctx context.Context, config *pgx.ConnConfig) error {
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

// identityKey is where a connection keeps which database it leads to.
const identityKey = "github.com/gavel-tx/gavel/participant/postgres/pgsession.identity"

// admit refuses a new connection on which no branch could be prepared, and finished later.
func (d *Database) admit(ctx context.Context, conn *pgx.Conn) error {
	// The role may have another search_path, for the SQL of clients.
	if err := run(ctx, conn, "SET search_path = pg_catalog, pg_temp"); err != nil {
		return err
	}
	place, err := pgbranch.Look(ctx, conn.PgConn())
	if err != nil {
		return err
	}
	switch {
	case d.cfg.ReadOnly:
		conn.PgConn().CustomData()[identityKey] = place.ReadOnly().Identity
		return run(ctx, conn, "RESET search_path")
	case place.Standby:
		return errors.New("the server is a standby; point the address at the primary")
	}
	conn.PgConn().CustomData()[identityKey] = place.Identity
	if err := pgbranch.Ownable(ctx, conn.PgConn(), d.prepare()); err != nil {
		return err
	}
	return run(ctx, conn, "RESET search_path")
}

// run sends a command without results.
func run(ctx context.Context, conn *pgx.Conn, command string) error {
	_, err := conn.PgConn().Exec(ctx, command).ReadAll()
	return err
}

// cleanLimit bounds the cleaning of a connection.
const cleanLimit = 5 * time.Second

// clean makes a connection as good as new for the next client, or has it closed.
func (d *Database) clean(conn *pgx.Conn) bool {
	if conn.IsClosed() || conn.PgConn().TxStatus() != 'I' {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), cleanLimit)
	defer cancel()
	return run(ctx, conn, "DISCARD ALL") == nil
}

// Open implements session.Database.
func (d *Database) Open(
	ctx context.Context, name txn.Name, o session.Options,
) (session.Conn, error) {
	var opening pgopening.Opening
	pooled, err := d.begin(ctx, opening.Begin(pgbranch.BeginOptions{ID: name.ID(),
		ReadOnly:    o.ReadOnly || d.cfg.ReadOnly,
		IdleTimeout: d.cfg.Idle, Isolation: isolation(o.Isolation)}))
	if err != nil {
		return nil, txn.Refusef(txn.ReasonNotReady, "", "no session can be opened: %v", err)
	}
	pg := pooled.Conn().PgConn()
	prepare := d.prepare()
	prepare.Expect, _ = pg.CustomData()[identityKey].(txn.Identity)
	return &conn{pg: pg, name: name, release: pooled.Release, prepare: prepare,
		readOnly: d.cfg.ReadOnly, opening: opening}, nil
}

// prepare is how branches are prepared, whatever database this is.
func (d *Database) prepare() pgbranch.PrepareOptions {
	finisher := d.cfg.Finisher
	if d.cfg.CurrentFinisher != nil {
		finisher = cmp.Or(d.cfg.CurrentFinisher.Finisher(), finisher)
	}
	return pgbranch.PrepareOptions{Owner: txn.Owner{Role: d.cfg.OwnerRole, Finisher: finisher}}
}

// begin takes a connection and begins a branch on it, and once more on a fresh one if the
// connection broke: an idle one may have been dead since the database's last restart, and all
// others with it.
func (d *Database) begin(
	ctx context.Context, o pgbranch.BeginOptions,
) (*pgxpool.Conn, error) {
	for again := false; ; again = true {
		pooled, err := d.pool.Acquire(ctx)
		if err != nil {
			return nil, err
		}
		err = run(ctx, pooled.Conn(), pgbranch.BeginSQL(o)+"; "+d.formats)
		if err == nil {
			return pooled, nil
		}
		broken := pooled.Conn().IsClosed()
		pooled.Release() // the pool closes a connection whose transaction is open
		if !broken || again || ctx.Err() != nil {
			return nil, err
		}
		d.pool.Reset()
	}
}

func isolation(i session.Isolation) pgbranch.Isolation {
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

// checkLimit bounds the checks, because the caller describes the resource itself too.
const checkLimit = time.Second

// Checks implements session.Database. None of them is a failure of the resource: if no session can
// be opened, clients that attach one are refused, and transactions that use the database directly
// go on.
func (d *Database) Checks(ctx context.Context) []participant.Check {
	ctx, cancel := context.WithTimeout(ctx, checkLimit)
	defer cancel()
	var super bool
	err := d.pool.AcquireFunc(ctx, func(c *pgxpool.Conn) error {
		return c.QueryRow(ctx, `SELECT rolsuper FROM pg_catalog.pg_roles
			WHERE rolname OPERATOR(pg_catalog.=) session_user`, pgx.QueryExecModeExec).Scan(&super)
	})
	switch {
	case err != nil && ctx.Err() != nil:
		return []participant.Check{{Level: participant.LevelWarn,
			What: fmt.Sprintf("whether the SQL of clients can be run as role %s was not seen "+
				"within %s: all its connections are in use, or the database does not answer; "+
				"other transactions of the resource go on", d.role, checkLimit),
			Fix: "if this lasts, allow more sessions, or see why the database does not answer"}}
	case err != nil:
		return []participant.Check{{Level: participant.LevelWarn,
			What: fmt.Sprintf("the SQL of clients cannot be run as role %s, and its sessions are "+
				"refused; other transactions of the resource go on: %v", d.role, err),
			Fix: "correct the address that SQL is run at, or the rights of its role"}}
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
	return append(found, d.probe(ctx))
}

// Close implements session.Database.
func (d *Database) Close() error {
	d.pool.Close()
	return nil
}

// reasonOf is the server's message, or what else went wrong.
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
