package pglog

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/internal/postgres/pgsettings"
	"github.com/gavel-tx/gavel/participant/login"
)

// server identifies a primary. None of it changes during a session.
type server struct {
	system   int64
	database uint32
	// timeline is 0 if the server hides it.
	timeline int64
}

// session is a connection to a server that has passed validateConn.
type session struct {
	*pgx.Conn
	server server
	// backend identifies the backend process, uniquely across servers.
	backend string
	// hasWarned is set by each WARNING, after which the standby may lack the commit (rule P5 in
	// doc.go).
	hasWarned bool
	// lockedLease is the lease whose advisory lock the session holds, or 0.
	lockedLease int64
	// notifications are the payloads that kv.Notifications has not returned yet.
	notifications []string
	// socket is the connection below TLS, whose Close does not wait.
	socket net.Conn
}

// abort interrupts a running call. It may be called from any goroutine.
func (s *session) abort() { _ = s.socket.Close() }

// closeConn closes the connection. The session must be idle.
func (s *session) closeConn() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	// If the server cannot be notified, the connection is closed anyway.
	_ = s.Close(ctx)
	s.abort()
	<-s.PgConn().CleanupDone()
}

// connector opens sessions.
type connector struct {
	dsn         string
	credentials login.Source
	// system is the system identifier of the newest session's server.
	system atomic.Int64

	mu sync.Mutex
	// timelines maps a system identifier to the highest timeline seen.
	timelines map[int64]int64
}

func newConnector(cfg Config) (*connector, error) {
	if cfg.DSN == "" {
		return nil, errors.New("pglog: DSN must name the log's database (got an empty string)")
	}
	if _, err := pglogin.ParseDSN(cfg.DSN); err != nil {
		return nil, fmt.Errorf("pglog: %w", err)
	}
	return &connector{dsn: cfg.DSN, credentials: cfg.Credentials, timelines: map[int64]int64{}}, nil
}

// connConfig returns the configuration of one new connection, with the current credentials.
func (k *connector) connConfig(ctx context.Context) (*pgx.ConnConfig, error) {
	config, err := pglogin.Config(ctx, k.dsn, k.credentials)
	if err != nil {
		return nil, fmt.Errorf("pglog: %w", err)
	}
	config.RuntimeParams["application_name"] = "gavel-log"
	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, connectTimeout)
	config.DefaultQueryExecMode = pgx.QueryExecModeCacheStatement
	config.StatementCacheCapacity = 64
	return config, nil
}

// connect returns a session at the first suitable host. If isDurable is set, its commits wait for
// the disk and for synchronous standbys.
func (k *connector) connect(ctx context.Context, isDurable bool) (*session, error) {
	s := &session{}
	return k.connectIf(ctx, s, func(ctx context.Context, conn *pgconn.PgConn) error {
		return k.validateConn(ctx, conn, s, isDurable)
	})
}

// surveyHosts records the timeline of every host. Otherwise connect could keep choosing a replaced
// primary that comes first in the list.
func (k *connector) surveyHosts(ctx context.Context) {
	// No host is accepted, so there is always an error.
	_, _ = k.connectIf(ctx, &session{}, func(ctx context.Context, conn *pgconn.PgConn) error {
		return cmp.Or(k.validateConn(ctx, conn, &session{}, false), errors.ErrUnsupported)
	})
}

// connectIf connects s to the first host that admit accepts.
func (k *connector) connectIf(
	ctx context.Context, s *session, admit pgconn.ValidateConnectFunc,
) (*session, error) {
	config, err := k.connConfig(ctx)
	if err != nil {
		return nil, err
	}
	config.ValidateConnect = admit
	config.OnNotification = s.bufferNotification
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		s.hasWarned = s.hasWarned || n.SeverityUnlocalized == "WARNING"
	}
	// After a broken connection pgconn dials again, to cancel the statement. That would end a wait
	// for the standby, and it hangs at a silent host.
	var isConnected atomic.Bool
	dial := config.DialFunc
	config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		if isConnected.Load() {
			return nil, errors.ErrUnsupported
		}
		return dial(ctx, network, address)
	}
	s.Conn, err = pgx.ConnectConfig(ctx, config)
	isConnected.Store(true)
	if sqlState(err) == codeProtocolViolation {
		// pgbouncer refuses startup parameters that it does not know.
		return nil, fmt.Errorf("%w: %w", ErrPooler, err)
	}
	if err != nil {
		return nil, pglogin.ExplainError(err)
	}
	s.socket = s.PgConn().Conn()
	if secure, ok := s.socket.(*tls.Conn); ok {
		s.socket = secure.NetConn()
	}
	k.system.Store(s.server.system)
	return s, nil
}

// settingsSQL forces ordered index scans, because plans are cached while the tables are small.
const settingsSQL = `SET synchronous_commit = %s; SET enable_seqscan = off; SET enable_sort = off;
	SET enable_bitmapscan = off; SET jit = off; SET plan_cache_mode = force_generic_plan`

const inspectSQL = `SELECT pg_is_in_recovery(), current_setting('fsync'),
	(SELECT min(c.relname::text) FROM ` + ownTablesSQL + ` WHERE c.relpersistence <> 'p'),
	(pg_control_system()).system_identifier,
	(SELECT oid FROM pg_database WHERE datname = current_database())`

// ownBackendSQL runs as the login role. After ALTER ROLE … SET role, PostgreSQL hides backend_start
// from the session's current role.
const ownBackendSQL = `SET LOCAL ROLE NONE;
	SELECT ` + backendSQL + ` FROM pg_stat_get_activity(pg_backend_pid())`

// backendSQL is session.backend, for a row of pg_stat_activity.
const backendSQL = `pid || '@' || extract(epoch FROM backend_start)`

// validateConn configures a new connection, and returns an error if its server cannot keep a log.
func (k *connector) validateConn(
	ctx context.Context, conn *pgconn.PgConn, s *session, isDurable bool,
) error {
	if isPooled, err := pgbranch.Pooled(ctx, conn); err != nil || isPooled {
		return cmp.Or(err, ErrPooler)
	}
	if err := pgsettings.Set(ctx, conn); err != nil {
		return err
	}
	level := map[bool]string{true: "on", false: "off"}[isDurable]
	row, err := queryText(ctx, conn, fmt.Sprintf(settingsSQL, level)+"; "+inspectSQL)
	switch {
	case err != nil:
		return err
	case row[0] == "t" && k.hasSeenPrimary():
		return errNotPromoted
	case row[0] == "t":
		return ErrStandby
	case row[1] != "on":
		return fmt.Errorf("%w: fsync is off", ErrNotDurable)
	case row[2] != "":
		return fmt.Errorf("%w: gavel.%s is unlogged", ErrNotDurable, row[2])
	}
	system, systemErr := strconv.ParseInt(row[3], 10, 64)
	database, databaseErr := strconv.ParseUint(row[4], 10, 32)
	timeline, timelineErr := readTimeline(ctx, conn)
	backend, backendErr := queryText(ctx, conn, ownBackendSQL)
	if err := errors.Join(systemErr, databaseErr, timelineErr, backendErr); err != nil {
		return err
	}
	s.server, s.backend = server{system, uint32(database), timeline}, backend[0]
	return k.checkTimeline(s.server)
}

// readTimeline returns 0 if the server rejects the WAL functions, as Aurora does.
func readTimeline(ctx context.Context, conn *pgconn.PgConn) (int64, error) {
	row, err := queryText(ctx, conn, `SELECT left(pg_walfile_name(pg_current_wal_flush_lsn()), 8)`)
	switch sqlState(err) {
	case codeFeatureNotSupported, codeInsufficientPrivilege, codeUndefinedFunction,
		codePrerequisiteState:
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(row[0], 16, 64)
}

func (k *connector) hasSeenPrimary() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.timelines) > 0
}

// checkTimeline remembers the timeline of a server, and refuses a primary that was replaced (rule
// P7 in doc.go).
func (k *connector) checkTimeline(s server) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	seen := k.timelines[s.system]
	if s.timeline != 0 && s.timeline < seen {
		return fmt.Errorf("%w (got %d after %d)", ErrOldPrimary, s.timeline, seen)
	}
	k.timelines[s.system] = max(seen, s.timeline)
	return nil
}

// queryText returns the only row of the last statement. NULL is "".
func queryText(ctx context.Context, conn *pgconn.PgConn, sql string) ([]string, error) {
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return nil, err
	}
	rows := results[len(results)-1].Rows
	if len(rows) != 1 {
		return nil, fmt.Errorf("pglog: the server has returned %d rows instead of one", len(rows))
	}
	row := make([]string, len(rows[0]))
	for i, column := range rows[0] {
		row[i] = string(column)
	}
	return row, nil
}
