//go:build integration || soak

package system

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

const (
	createPayments = "CREATE TABLE payment (id int PRIMARY KEY, cents int)"
	copyTable      = "ALTER TABLE payment MODIFY cents bigint, ALGORITHM=COPY"
	rebuildTable   = "ALTER TABLE payment FORCE"
	addIndex       = "ALTER TABLE payment ADD INDEX (cents)"
	optimizeTable  = "OPTIMIZE TABLE payment"
	setLockCopy    = "SET old_mode = CONCAT(@@old_mode, ',LOCK_ALTER_TABLE_COPY')"
)

// migration is the statements of one session.
type migration []string

func (m migration) String() string { return strings.Join(m, "; ") }

func withTableLock(statement string) migration {
	return migration{"SET autocommit = 0, innodb_table_locks = 1", "LOCK TABLES payment WRITE",
		statement, "UNLOCK TABLES"}
}

var plainMigrations = []migration{{copyTable}, {addIndex}, {optimizeTable}}

// safeMigrations follow the procedures of docs/operations/deploys.md for a server.
func safeMigrations(server string) []migration {
	if strings.HasPrefix(server, "mysql-") {
		return plainMigrations
	}
	const shared = ", LOCK=SHARED"
	safe := []migration{{copyTable + shared}, {addIndex + shared}, {rebuildTable + shared},
		withTableLock(optimizeTable),
		withTableLock("ALTER TABLE payment PARTITION BY HASH (id) PARTITIONS 2")}
	if strings.HasPrefix(server, "mariadb-10.") {
		return safe
	}
	return append(safe, migration{setLockCopy, copyTable})
}

// unsafeMigrations lose the changes of a detached branch. Statements whose result depends on the
// patch release are left out, because Debian chooses that release.
var unsafeMigrations = map[string][]migration{
	"mariadb-10.5": {{optimizeTable}, {rebuildTable}},
	"mariadb-11.8": {{copyTable}, {setLockCopy, copyTable + ", LOCK=NONE"}},
}

func TestMigrationsBehindADetachedBranch(t *testing.T) { checkDetachedBranches(t, "mariadb-11.8") }

func checkDetachedBranches(t *testing.T, server string) {
	s := startMySQL(t, server)
	want := []string{"1=10", "2=21", "4=40"}
	for _, m := range safeMigrations(server) {
		detachBranch(t, s)
		if rows := commitDuring(t, s, m); !slices.Equal(rows, want) {
			t.Errorf("%s: the rows are %v, want %v", m, rows, want)
		}
		checkTable(connectMySQL(t, s, "root"), m)
	}
	for _, m := range unsafeMigrations[server] {
		detachBranch(t, s)
		if slices.Equal(commitDuring(t, s, m), want) {
			t.Errorf("%s has become safe: update docs/reference/versions.md", m)
		}
	}

	// A branch that has survived a crash blocks each procedure too, until the timeouts end it.
	detachBranch(t, s)
	s.Kill()
	if err := s.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	const numLockWaitTimeout = 1205
	for _, m := range []migration{{copyTable + ", LOCK=SHARED"}, withTableLock(optimizeTable)} {
		c := connectMySQL(t, s, "root")
		c.want(0, "SET lock_wait_timeout = 1, innodb_lock_wait_timeout = 1")
		if err := m.run(t.Context(), c.Conn); xabranch.Number(err) != numLockWaitTimeout {
			t.Errorf("%s behind a recovered branch: %v, want a timeout", m, err)
		}
	}
	if rows := commitDuring(t, s, safeMigrations(server)[0]); !slices.Equal(rows, want) {
		t.Errorf("after a crash the rows are %v, want %v", rows, want)
	}
}

// startMySQL starts a server with default settings and the database bank.
func startMySQL(t *testing.T, server string) *mariahost.Server {
	t.Setenv(testdb.MySQLEnv, server)
	s := testdb.StartMariaDB(t, mariahost.Config{Name: server})
	if err := s.Exec(t.Context(), "CREATE DATABASE bank"); err != nil {
		t.Fatal(err)
	}
	return s
}

// detachBranch leaves the branch 'm' prepared, with an update, a delete and an insert.
func detachBranch(t *testing.T, s *mariahost.Server) {
	app, root := connectMySQL(t, s, "root"), connectMySQL(t, s, "root")
	id := app.list("SELECT CONNECTION_ID()", 0)[0]
	app.want(0, "DROP TABLE IF EXISTS payment", createPayments,
		"INSERT INTO payment VALUES (1, 10), (2, 20), (3, 30)", "XA START 'm'",
		"UPDATE payment SET cents = 21 WHERE id = 2", "DELETE FROM payment WHERE id = 3",
		"INSERT INTO payment VALUES (4, 40)", "XA END 'm'", "XA PREPARE 'm'")
	xabranch.Discard(app.Conn)
	testmain.Await(t, "the session to end", func() bool {
		return !slices.Contains(root.list("SELECT id FROM information_schema.processlist", 0), id)
	})
}

// commitDuring commits the branch 'm' while the migration waits, and returns the table's rows.
func commitDuring(t *testing.T, s *mariahost.Server, m migration) []string {
	root := connectMySQL(t, s, "root")
	m.runAround(t, s, func() { root.want(0, "XA COMMIT 'm'") })
	return root.list("SELECT CONCAT(id, '=', cents) FROM payment ORDER BY id", 0)
}

// runAround runs the migration, and calls release when a session waits for a lock, or after the
// migration if none does.
func (m migration) runAround(t *testing.T, s *mariahost.Server, release func()) {
	session, root := connectMySQL(t, s, "root"), connectMySQL(t, s, "root")
	done := make(chan error, 1)
	go func() { done <- m.run(t.Context(), session.Conn) }()
	testmain.Await(t, "the migration to wait", func() bool {
		return len(done) > 0 || hasLockWait(root)
	})
	release()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func (m migration) run(ctx context.Context, c *sql.Conn) error {
	for _, statement := range m {
		if _, err := c.ExecContext(ctx, statement); err != nil {
			return fmt.Errorf("%s: %w", statement, err)
		}
	}
	return nil
}

// hasLockWait reports whether a session waits for a metadata lock or for a lock of InnoDB. It
// avoids innodb_trx, which is never refreshed while it is polled.
func hasLockWait(root mysqlSession) bool {
	return len(root.list(`SELECT id FROM information_schema.processlist
		WHERE state = 'Waiting for table metadata lock'`, 0)) > 0 ||
		strings.Contains(root.list("SHOW ENGINE INNODB STATUS", 2)[0], "TRX HAS BEEN WAITING")
}

func checkTable(root mysqlSession, m migration) {
	root.t.Helper()
	if got := root.list("CHECK TABLE payment", 3); !slices.Equal(got, []string{"OK"}) {
		root.t.Errorf("%s: CHECK TABLE returns %v", m, got)
	}
}
