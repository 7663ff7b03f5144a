//go:build soak

package system

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

// TestBinaryLogShowsBranches pins the events that replicas and change data capture receive. The
// rows of a prepared branch precede its outcome, even if that outcome is a rollback.
func TestBinaryLogShowsBranches(t *testing.T) {
	const prepare = "XA START, rows, XA END, XA PREPARE in XA_prepare, "
	for tool, onePhase := range map[string]string{
		"mariadb-11.8":      "BEGIN, rows, COMMIT in Xid",
		"mysql-" + longTerm: "XA START, rows, XA END, XA COMMIT ONE PHASE in XA_prepare",
	} {
		t.Run(tool, func(t *testing.T) {
			root := connectMySQL(t, startMySQLPrimary(t, tool, true), "root")
			for key, c := range []struct{ ending, want string }{
				{"XA COMMIT ? ONE PHASE", onePhase},
				{"XA PREPARE ?; XA COMMIT ?", prepare + "XA COMMIT"},
				{"XA PREPARE ?; XA ROLLBACK ?", prepare + "XA ROLLBACK"},
				{"XA ROLLBACK ?", ""},
			} {
				root.want(0, "FLUSH BINARY LOGS")
				root.runBranch(key, c.ending)
				if got := root.describeLastLog(); got != c.want {
					t.Errorf("%s: the log has %q, want %q", c.ending, got, c.want)
				}
			}
		})
	}
}

// TestMariaDBLogUndoesOnePhaseCommit: with a binary log, an acknowledged ONE PHASE commit can be a
// prepared branch again after a crash. Recovery would roll that branch back, so the clients use two
// phases at such a server.
func TestMariaDBLogUndoesOnePhaseCommit(t *testing.T) {
	// With its files in /dev/shm, the server loses no commit in a kill.
	if strings.HasPrefix(os.TempDir(), "/dev/shm") {
		t.Setenv("TMPDIR", "/tmp")
	}
	s := startMySQLPrimary(t, "mariadb-11.8", true)
	root := connectMySQL(t, s, "root")
	// A background write of InnoDB's log can save the commit before the kill.
	for key := range 10 {
		root.runBranch(key, "XA COMMIT ? ONE PHASE")
		root = killAndRestart(t, s)
		if slices.Contains(root.list("XA RECOVER", 3), fmt.Sprint(key)) {
			return
		}
	}
	t.Error("no commit was undone, so this version may be safe with one phase")
}

// startMySQLPrimary starts a server with the most durable settings. Later servers of the test
// have the same version.
func startMySQLPrimary(t *testing.T, tool string, hasLog bool) *mariahost.Server {
	t.Setenv(testdb.MySQLEnv, tool)
	settings := []string{"skip-log-bin"}
	if hasLog {
		settings = []string{"log-bin=binlog", "sync_binlog=1", "binlog_format=ROW", "server_id=1",
			"skip-networking=0", "bind-address=127.0.0.1",
			fmt.Sprint("port=", testmain.ReservedPort(t))}
	}
	s := testdb.StartMariaDB(t, mariahost.Config{Name: "primary", Settings: settings})
	createEffects(t, s)
	return s
}

// createEffects is idempotent, because a replica also receives the primary's statements.
func createEffects(t *testing.T, s *mariahost.Server) {
	err := s.Exec(t.Context(), "CREATE DATABASE IF NOT EXISTS bank",
		"CREATE TABLE IF NOT EXISTS bank.effects (k VARCHAR(64) PRIMARY KEY) ENGINE = InnoDB")
	if err != nil {
		t.Fatal(err)
	}
}

// killAndRestart returns a new connection for root.
func killAndRestart(t *testing.T, s *mariahost.Server) mysqlSession {
	s.Kill()
	if err := s.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	return connectMySQL(t, s, "root")
}

// runBranch inserts a key in a branch of the same name. In ending, a ? stands for that name.
func (c mysqlSession) runBranch(key int, ending string) {
	script := "XA START ?; INSERT INTO effects VALUES (?); XA END ?; " + ending
	c.want(0, strings.Split(strings.ReplaceAll(script, "?", fmt.Sprintf("'%d'", key)), "; ")...)
}

// describeLastLog lists the rows and the transaction statements in the newest binary log.
func (c mysqlSession) describeLastLog() string {
	query := "SHOW BINLOG EVENTS IN '" + slices.Max(c.list("SHOW BINARY LOGS", 0)) + "'"
	keywords := regexp.MustCompile(`^(BEGIN|COMMIT|XA \w+)| ONE PHASE$`)
	kinds, texts := c.list(query, 2), c.list(query, 5)
	var events []string
	for i, kind := range kinds {
		switch statement := strings.Join(keywords.FindAllString(texts[i], -1), ""); {
		case strings.HasPrefix(kind, "Write_rows"):
			events = append(events, "rows")
		case kind == "Xid" || kind == "XA_prepare":
			events = append(events, statement+" in "+kind)
		case statement != "":
			events = append(events, statement)
		}
	}
	return strings.Join(events, ", ")
}
