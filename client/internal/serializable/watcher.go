package serializable

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// requestTimeout limits each use of a session. Branches hold their locks meanwhile.
	requestTimeout = 5 * time.Second
	// keepAlive is how long a connection stays open without a watcher.
	keepAlive = 2 * time.Second
)

// errLost has the type of a server error, so applications retry it like any other conflict.
var errLost error = &pgconn.PgError{Severity: "ERROR", Code: txn.SerializationFailure,
	Message: "could not serialize access because gavel's watcher session was lost"}

// openSQL takes the key and the idle timeout in milliseconds.
//
// PostgreSQL ignores the conflicts of a READ ONLY transaction here. It also ignores a transaction
// that it has chosen to cancel, which can only happen to a writer. So a watcher is READ WRITE, and
// never writes. The empty sample locks the whole table without reading its dead rows.
const openSQL = `BEGIN ISOLATION LEVEL SERIALIZABLE READ WRITE;
	SET LOCAL gavel.watcher = '%[1]d'; SET LOCAL idle_in_transaction_session_timeout = %[2]d;
	SELECT FROM gavel.watched TABLESAMPLE SYSTEM (0);
	SELECT pg_catalog.pg_advisory_xact_lock(%[1]d)`

// hasTableLockSQL verifies that lock, which PostgreSQL's manual does not promise. pg_locks is
// expensive, so only the first watcher of a connection reads it.
const hasTableLockSQL = `SELECT EXISTS (SELECT FROM pg_catalog.pg_locks WHERE mode = 'SIReadLock'
	AND locktype = 'relation' AND relation = 'gavel.watched'::pg_catalog.regclass
	AND pid = pg_catalog.pg_backend_pid())`

var errNoTableLock = errors.New("the server takes no predicate lock on gavel.watched")

// watcher is one transaction. Once it has been open, it is never opened again.
type watcher struct {
	session *session
	// key identifies the transaction, and is the key of its advisory lock.
	key       int64
	wasOpened atomic.Bool
	// pings counts the started confirmations. lastPing is the number of the last successful one,
	// and is guarded by the session.
	pings    atomic.Uint64
	lastPing uint64

	// Watchers.mu guards these fields.
	branches  int
	isExpired bool
	isLost    bool
	timer     *time.Timer
}

func (w *watcher) hasEnded() bool { return w.isExpired && w.branches == 0 }

// open begins the transaction, unless another branch has done so.
func (w *watcher) open(ctx context.Context, configure Configure, timeout time.Duration) error {
	if w.wasOpened.Load() {
		return nil
	}
	idle := min(max(timeout, 2*joinPeriod).Milliseconds(), math.MaxInt32)
	var role string
	err := w.session.use(ctx, func(ctx context.Context) error {
		if w.wasOpened.Load() {
			return nil
		}
		w.session.owner = w
		err := w.session.begin(ctx, configure, fmt.Sprintf(openSQL, w.key, idle))
		if strings.HasPrefix(pgbranch.SQLState(err), "42") && w.session.isConnected() {
			role = w.session.readRole(ctx) // The table or a permission is missing.
		}
		w.wasOpened.Store(err == nil)
		return err
	})
	switch {
	case err == nil:
		return nil
	case role != "":
		return fmt.Errorf("client: this database is not set up for GlobalIsolation(Serializable) "+
			"and this role: %w; run: %s; -- as an administrator", err,
			strings.Join(pgbranch.WatchSchema(role), "; "))
	case ctx.Err() == nil && isConnectionError(err):
		return fmt.Errorf("%w: %w", errLost, err)
	}
	return fmt.Errorf("client: open a watcher for GlobalIsolation(Serializable): %w", err)
}

// isConnectionError reports whether a new connection may cure err.
func isConnectionError(err error) bool {
	code := pgbranch.SQLState(err)
	return code == "" && !errors.Is(err, errNoTableLock) || strings.HasPrefix(code, "08") ||
		strings.HasPrefix(code, "25P") || strings.HasPrefix(code, "57")
}

var errEnded = errors.New("its transaction has ended")

// confirm proves that the transaction is open. Concurrent calls share a round trip, but only one
// that started after the call.
func (w *watcher) confirm(ctx context.Context) error {
	earlier := w.pings.Load()
	return w.session.use(ctx, func(ctx context.Context) error {
		if w.lastPing > earlier {
			return nil
		}
		ping := w.pings.Add(1)
		row, err := queryRow(ctx, w.session.conn, "SHOW gavel.watcher", 1)
		if err != nil {
			return err
		}
		if string(row[0]) != strconv.FormatInt(w.key, 10) {
			return errEnded // A proxy has replaced the backend.
		}
		w.lastPing = ping
		return nil
	})
}

// rollBack ends the transaction, and later closes the connection.
func (w *watcher) rollBack() {
	s := w.session
	s.cleanUp(w, func(ctx context.Context) {
		if s.conn.TxStatus() != 'I' && s.conn.Exec(ctx, "ROLLBACK").Close() != nil {
			s.close(ctx)
		}
	})
	time.AfterFunc(keepAlive, func() { s.cleanUp(w, s.close) })
}

// session runs one watcher at a time. Its connection is not from the application's pool, because
// branches that wait for a watcher may hold all pool connections.
type session struct {
	isStale atomic.Bool
	// lock is a mutex that supports contexts. It guards the fields below.
	lock chan struct{}
	// conn is nil before the first connection. owner is the latest watcher.
	conn  *pgconn.PgConn
	owner *watcher
}

// readRole rolls a failed transaction back and returns the current role. If the session has ended,
// it returns the login role.
func (s *session) readRole(ctx context.Context) string {
	results, err := s.conn.Exec(ctx, "ROLLBACK; SELECT current_user").ReadAll()
	if err != nil {
		return s.conn.ParameterStatus("session_authorization")
	}
	return string(results[1].Rows[0][0])
}

func newSession() *session { return &session{lock: make(chan struct{}, 1)} }

// use calls f with the lock. It closes the connection if f fails.
func (s *session) use(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	select {
	case s.lock <- struct{}{}:
		defer func() { <-s.lock }()
	case <-ctx.Done():
		return ctx.Err()
	}
	err := f(ctx)
	if err != nil {
		s.close(ctx)
	}
	return err
}

// cleanUp calls f with the lock, unless a later watcher than w has taken over the connection.
func (s *session) cleanUp(w *watcher, f func(context.Context)) {
	s.lock <- struct{}{}
	defer func() { <-s.lock }()
	if s.owner == w && s.isConnected() {
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		defer cancel()
		f(ctx)
	}
}

func (s *session) isConnected() bool { return s.conn != nil && !s.conn.IsClosed() }

func (s *session) close(ctx context.Context) {
	if s.isConnected() {
		_ = s.conn.Close(ctx) // The server ends the session even if Close fails.
	}
}

// begin runs sql, which opens a watcher. It connects first if necessary.
func (s *session) begin(ctx context.Context, configure Configure, sql string) error {
	if s.isStale.Swap(false) {
		s.close(ctx)
	}
	if s.isConnected() {
		if s.conn.TxStatus() != 'I' {
			sql = "ROLLBACK; " + sql // The previous watcher's timer has not run yet.
		}
		return s.conn.Exec(ctx, sql).Close()
	}
	config, err := configure(ctx)
	if err != nil {
		return err
	}
	params := map[string]string{}
	maps.Copy(params, config.RuntimeParams)
	params["application_name"], config.RuntimeParams = "gavel-watcher", params
	if s.conn, err = pgconn.ConnectConfig(ctx, &config.Config); err != nil {
		return err
	}
	if err := s.conn.Exec(ctx, sql).Close(); err != nil {
		return err
	}
	row, err := queryRow(ctx, s.conn, hasTableLockSQL, 1)
	if err == nil && string(row[0]) != "t" {
		return errNoTableLock
	}
	return err
}
