//go:build integration || soak

package pglog_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// roleSQL makes the role of a log, which is no superuser.
const roleSQL = `CREATE ROLE gavel LOGIN PASSWORD 'secret';
	GRANT CREATE ON DATABASE postgres TO gavel`

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// node is a server, with a superuser's session in one database.
type node struct {
	*pghost.Server
	t        *testing.T
	database string
	admin    *pgx.Conn
}

func newNode(t *testing.T, srv *pghost.Server, database string) *node {
	n := &node{Server: srv, t: t, database: database}
	t.Cleanup(n.disconnect)
	return n
}

// startNode runs a server until the test ends.
func startNode(t *testing.T, conf pghost.Config) *node {
	t.Helper()
	srv, err := pghost.Start(t.Context(), conf)
	noError(t, err)
	t.Cleanup(func() {
		srv.Kill()
		noError(t, srv.Stop(context.Background()))
	})
	return newNode(t, srv, "postgres")
}

// startPrimary also makes the role.
func startPrimary(t *testing.T, conf pghost.Config) *node {
	t.Helper()
	n := startNode(t, conf)
	n.exec(roleSQL)
	return n
}

// startPair returns a primary and its standby, which streams.
func startPair(t *testing.T, isSynchronous bool) (primary, standby *node) {
	t.Helper()
	settings := map[string]string{}
	if isSynchronous {
		settings["synchronous_standby_names"] = "*"
	}
	primary = startPrimary(t, pghost.Config{Name: "primary", Settings: settings})
	standby = startNode(t, pghost.Config{Name: "standby", StandbyOf: primary.Server})
	primary.await(`EXISTS (SELECT FROM pg_stat_replication WHERE state = 'streaming')`)
	return primary, standby
}

// newDatabase makes one at the shared server, in which the role can make a log.
func newDatabase(t *testing.T, name string) *node {
	t.Helper()
	noError(t, shared.CreateDatabase(t.Context(), name))
	n := newNode(t, shared, name)
	n.exec(`GRANT CREATE ON DATABASE ` + name + ` TO gavel`)
	return n
}

func (n *node) connection() *pgx.Conn {
	n.t.Helper()
	if n.admin == nil {
		var err error
		n.admin, err = pgx.Connect(context.Background(),
			n.DSN(n.database)+"&synchronous_commit=local")
		noError(n.t, err)
	}
	return n.admin
}

func (n *node) disconnect() {
	if n.admin != nil {
		_ = n.admin.Close(context.Background())
		n.admin = nil
	}
}

func (n *node) kill() {
	n.disconnect()
	n.Kill()
}

func (n *node) exec(sql string) {
	n.t.Helper()
	_, err := n.connection().Exec(context.Background(), sql)
	noError(n.t, err)
}

// evaluate returns the value of an SQL expression.
func evaluate[T any](n *node, expression string) (v T) {
	n.t.Helper()
	noError(n.t, n.connection().QueryRow(n.t.Context(), "SELECT "+expression).Scan(&v))
	return v
}

func (n *node) await(condition string) {
	n.t.Helper()
	testmain.Await(n.t, condition, func() bool { return evaluate[bool](n, condition) })
}

// Sessions of logs in the node's database, and those whose commits wait for a standby.
const (
	sessionsSQL = `FROM pg_stat_activity
		WHERE application_name = 'gavel-log' AND datname = current_database()`
	waitersSQL = sessionsSQL + ` AND wait_event = 'SyncRep'`
)

// hasRecord reports whether a frame with this text is visible.
func (n *node) hasRecord(text string) bool {
	n.t.Helper()
	return evaluate[bool](n, `EXISTS (SELECT FROM gavel.log_entry
		WHERE position('`+text+`'::bytea IN value) > 0)`)
}

// cutOff stops the replication to a standby, once that has all of the WAL so far.
func (n *node) cutOff(primary *node) {
	n.t.Helper()
	n.await(`pg_last_wal_replay_lsn() >= '` +
		evaluate[string](primary, `pg_current_wal_flush_lsn()::text`) + `'`)
	n.follow("")
	primary.await(`NOT EXISTS (SELECT FROM pg_stat_replication)`)
}

func (n *node) follow(dsn string) {
	n.t.Helper()
	n.exec(`ALTER SYSTEM SET primary_conninfo = '` + dsn + `'`)
	n.exec(`SELECT pg_reload_conf()`)
}

func (n *node) address() string { return "127.0.0.1:" + strconv.Itoa(n.Port()) }

// dsnOf names nodes by their sockets, for the role of the log.
func dsnOf(nodes ...*node) string {
	var hosts, ports []string
	for _, n := range nodes {
		config, err := pgconn.ParseConfig(n.DSN(n.database))
		noError(n.t, err)
		hosts, ports = append(hosts, config.Host), append(ports, strconv.Itoa(n.Port()))
	}
	return fmt.Sprintf("host=%s port=%s user=gavel dbname=%s", strings.Join(hosts, ","),
		strings.Join(ports, ","), nodes[0].database)
}

// dsnAt names TCP addresses, for the role of the log.
func dsnAt(addresses ...string) string {
	return "postgres://gavel:secret@" + strings.Join(addresses, ",") + "/postgres?sslmode=disable"
}

// relayTo returns an address that a failover can lead elsewhere.
func relayTo(n *node) *proxy.Relay {
	n.t.Helper()
	relay, err := proxy.Listen(n.address())
	noError(n.t, err)
	n.t.Cleanup(func() { _ = relay.Close() })
	return relay
}

// serverDir returns a directory that the user of a server can reach.
func serverDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "gavel-test-")
	noError(t, err)
	t.Cleanup(func() { noError(t, os.RemoveAll(dir)) })
	noError(t, os.Chmod(dir, 0o755))
	return dir
}

// copyVolume crashes the server, and returns a directory in which another one can start.
func (n *node) copyVolume() string {
	n.t.Helper()
	n.kill()
	dir := serverDir(n.t)
	password := filepath.Join(n.Dir(), "password")
	runTool(n.t, exec.Command("/bin/cp", "-Rp", n.DataDir(), password, dir))
	noError(n.t, os.Remove(filepath.Join(dir, "data", "postmaster.pid")))
	return dir
}

// postgresTool returns a program of the installation.
func postgresTool(t *testing.T, name string, args ...string) *exec.Cmd {
	t.Helper()
	inst, err := pghost.Find()
	noError(t, err)
	return exec.Command(filepath.Join(inst.BinDir, name), args...)
}

func runTool(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	testproc.MustRun(t, cmd)
}
