package serializable

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

var srv *pghost.Server

func TestMain(m *testing.M) {
	testmain.Run(m, testdb.Postgres(&srv, pghost.Config{},
		"CREATE ROLE tenant; CREATE ROLE app LOGIN IN ROLE tenant"))
}

const sessions = ` FROM pg_stat_activity WHERE application_name = 'gavel-watcher'
	AND datname = current_database()`

// fixture is a database whose branches and watchers have only the grants of WatchSchema.
type fixture struct {
	t        *testing.T
	admin    *pgconn.PgConn
	watchers Watchers
	// dsn is for branches, and watcherDSN for new connections of watchers.
	dsn, watcherDSN string
}

func newFixture(t *testing.T) *fixture {
	dsn := srv.DSN(testdb.NewDatabase(t, srv, pgbranch.WatchSchema("app")...))
	f := &fixture{t: t, dsn: dsn + "&user=app", watcherDSN: dsn + "&user=app"}
	f.admin = f.connect(dsn)
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) connect(dsn string) *pgconn.PgConn {
	conn, err := pgconn.Connect(f.t.Context(), dsn)
	f.must(err)
	f.t.Cleanup(func() { f.must(conn.Close(context.Background())) })
	return conn
}

func (f *fixture) exec(conn *pgconn.PgConn, sql string) {
	f.t.Helper()
	f.must(conn.Exec(f.t.Context(), sql).Close())
}

func (f *fixture) await(condition string) {
	f.t.Helper()
	testmain.Await(f.t, condition, func() bool {
		row, err := queryRow(f.t.Context(), f.admin, "SELECT "+condition, 1)
		f.must(err)
		return string(row[0]) == "t"
	})
}

func (f *fixture) begin() (*Branch, *pgconn.PgConn) {
	b := &Branch{Watchers: &f.watchers, Timeout: time.Hour,
		Configure: func(context.Context) (*pgx.ConnConfig, error) {
			return pgx.ParseConfig(f.watcherDSN)
		}}
	f.t.Cleanup(b.Leave)
	conn := f.connect(f.dsn)
	f.exec(conn, b.BeginSQL(pgbranch.BeginOptions{Isolation: pgbranch.Serializable}))
	return b, conn
}

func (f *fixture) wantLost(err error) {
	f.t.Helper()
	if !errors.Is(err, errLost) || pgbranch.SQLState(err) != txn.SerializationFailure {
		f.t.Errorf("error %v, want a lost watcher", err)
	}
}

func TestConfirmNeedsFreshAnswerOfSameTransaction(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	b, conn := f.begin()
	f.must(b.Protect(t.Context(), conn))
	f.must(b.Confirm(t.Context()))
	f.exec(b.watcher.session.conn, "ROLLBACK; BEGIN")
	f.wantLost(b.Confirm(t.Context()))
}

func TestProtectRejectsWatcherElsewhere(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	// Like an old primary, the copy has the identity of the branch's server.
	database, err := queryRow(t.Context(), f.admin, "SELECT current_database()", 1)
	f.must(err)
	f.watcherDSN = testdb.CopyPostgres(t, srv).DSN(string(database[0]))
	b, conn := f.begin()
	f.wantLost(b.Protect(t.Context(), conn))
	f.watcherDSN = f.dsn
	f.must(b.Protect(t.Context(), conn))
}

func TestProtectReplacesLostWatcher(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	first, conn := f.begin()
	f.must(first.Protect(t.Context(), conn))
	second, conn := f.begin()
	f.must(second.Join(t.Context()))
	f.await("count(pg_terminate_backend(pid)) = 0" + sessions)
	f.must(second.Protect(t.Context(), conn))
	f.must(second.Confirm(t.Context()))
	f.wantLost(first.Confirm(t.Context()))
}

func TestProtectReplacesLostWatcherOfSlowBranches(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	for range 2 {
		slow, _ := f.begin()
		f.must(slow.Join(t.Context()))
		f.watchers.expire(slow.watcher)
	}
	f.await("count(pg_terminate_backend(pid)) = 0" + sessions)
	b, conn := f.begin()
	f.must(b.Protect(t.Context(), conn))
	f.must(b.Confirm(t.Context()))
}

func TestProtectRejectsLowerLevel(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	b, conn := f.begin()
	f.exec(conn, "ROLLBACK; BEGIN")
	if err := b.Protect(t.Context(), conn); !errors.Is(err, errLevelChanged) {
		t.Errorf("error %v, want a changed level", err)
	}
}

func TestWatcherNeedsLockOnTable(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	b, _ := f.begin()
	// Without a policy, the planner removes the scan.
	f.exec(f.admin, "ALTER TABLE gavel.watched ENABLE ROW LEVEL SECURITY")
	if err := b.Join(t.Context()); !errors.Is(err, errNoTableLock) {
		t.Fatalf("error %v, want a missing lock", err)
	}
	f.exec(f.admin, "REVOKE ALL ON gavel.watched FROM app")
	const fix = `GRANT SELECT, INSERT ON gavel.watched TO "app"; -- as an administrator`
	if err := b.Join(t.Context()); err == nil || !strings.HasSuffix(err.Error(), fix) {
		t.Errorf("error %v, want the fix", err)
	}
}

func TestWatcherOfPausedClientExpires(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	b, _ := f.begin()
	f.must(b.Join(t.Context()))
	row, err := queryRow(t.Context(), b.watcher.session.conn,
		"SHOW idle_in_transaction_session_timeout", 1)
	if f.must(err); string(row[0]) != "1h" {
		t.Fatalf("idle timeout %s, want the transaction's timeout", row[0])
	}
	f.watchers.expire(b.watcher)
	b.Leave()
	testmain.StageExpiry(t, 200*time.Millisecond, func(limit time.Duration) bool {
		b.Timeout = limit
		return b.Join(t.Context()) == nil
	})
	f.await("count(*) = 0" + sessions)
	f.wantLost(b.Confirm(t.Context()))
}

func TestProtectYieldsToVacuumFull(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	b, conn := f.begin()
	f.must(b.Join(t.Context()))
	vacuum := f.connect(strings.TrimSuffix(f.dsn, "&user=app")).
		Exec(t.Context(), "VACUUM FULL gavel.watched")
	f.await("count(*) > 0 FROM pg_locks WHERE relation = 'gavel.watched'::regclass AND NOT granted")
	if err := b.Protect(t.Context(), conn); pgbranch.SQLState(err) != "55P03" {
		t.Errorf("error %v, want a lock timeout", err)
	}
	b.Leave()
	f.must(vacuum.Close())
}

func TestWatchersUseTwoConnectionsAndLeaveNothing(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.exec(f.admin, "CREATE PUBLICATION everything FOR ALL TABLES")
	var branches []*Branch
	for range 5 {
		b, conn := f.begin()
		f.must(b.Protect(t.Context(), conn))
		f.exec(conn, "COMMIT")
		f.must(conn.Close(t.Context())) // The backend reports its statistics.
		f.watchers.expire(b.watcher)
		branches = append(branches, b)
	}
	f.await("count(*) = 2" + sessions)
	f.await("count(backend_xid) = 0" + sessions) // A watcher never writes.
	for _, b := range branches {
		f.must(b.Confirm(t.Context()))
		b.Leave()
	}
	f.await("count(*) = 0" + sessions)
	f.await("count(*) = 0 FROM gavel.watched")
	f.await("count(*) = 0 FROM pg_publication_tables")
	// Autovacuum depends on this count.
	f.await("n_dead_tup = 5 FROM pg_stat_user_tables WHERE relname = 'watched'")
}

func TestProtectNeedsNoGrantForSwitchedRole(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	b, conn := f.begin()
	f.exec(conn, "SET LOCAL ROLE tenant")
	f.must(b.Protect(t.Context(), conn))
	row, err := queryRow(t.Context(), conn, "SELECT current_user", 1)
	if f.must(err); string(row[0]) != "tenant" {
		t.Errorf("role %s, want tenant", row[0])
	}
}
