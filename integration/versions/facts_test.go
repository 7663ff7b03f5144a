//go:build integration || soak

package versions

import (
	"context"
	"database/sql"
	"encoding/hex"
	"fmt"
	"maps"
	"regexp"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
)

// facts are what the adapter, or its documentation, relies on at MySQL and not at MariaDB.
var facts = []struct {
	name  string
	check func(*testing.T, *mariahost.Server)
}{
	{"FactAPreparedBranchIsDetached", factDetached},
	{"FactABranchIsAttachedWithoutDetach", factAttached},
	{"FactTemporaryTablesAreRefused", factTemporary},
	{"FactXARecoverWantsAPrivilege", factRecover},
	{"FactNoWaitHasItsOwnNumber", factNoWait},
	{"FactAGrantMakesNoAccount", factGrant},
	{"FactTheBinaryLogAgreesAfterCrashes", factBinaryLog},
}

type conn struct {
	*sql.Conn
	t *testing.T
}

func connect(t *testing.T, s *mariahost.Server, account string) conn {
	t.Helper()
	db, err := sql.Open("mysql", s.DSN(account, "bank"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	c, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { xabranch.Discard(c) })
	return conn{c, t}
}

// want runs statements, of which the last one must end with an error of this number, or none.
func (c conn) want(number uint16, statements ...string) {
	c.t.Helper()
	for i, statement := range statements {
		_, err := c.ExecContext(context.Background(), statement)
		last := i == len(statements)-1
		if got := xabranch.Number(err); err != nil && got == 0 || last && got != number ||
			!last && got != 0 {
			c.t.Fatalf("%s: %v, want %d", statement, err, number)
		}
	}
}

// factDetached: what is prepared belongs to no session, and its own can go on at once.
func factDetached(t *testing.T, s *mariahost.Server) {
	app, other := connect(t, s, "app"), connect(t, s, "app")
	app.want(0, "XA START 'd'", "INSERT INTO effects VALUES ('d')", "XA END 'd'", "XA PREPARE 'd'",
		"INSERT INTO effects VALUES ('next')")
	other.want(0, "XA COMMIT 'd'")
	other.want(1397, "XA COMMIT 'd'")
}

// factAttached: a session can have it as at MariaDB.
func factAttached(t *testing.T, s *mariahost.Server) {
	app, other := connect(t, s, "root"), connect(t, s, "app")
	app.want(0, "SET SESSION xa_detach_on_prepare = OFF", "XA START 'a'",
		"INSERT INTO effects VALUES ('a')", "XA END 'a'", "XA PREPARE 'a'")
	other.want(1397, "XA COMMIT 'a'")
	app.want(0, "XA ROLLBACK 'a'")
}

// factTemporary: a detached branch could not take them along.
func factTemporary(t *testing.T, s *mariahost.Server) {
	app := connect(t, s, "root")
	app.want(4091, "CREATE TEMPORARY TABLE t (i INT)", "XA START 't'", "INSERT INTO t VALUES (1)")
	app.want(0, "XA END 't'", "XA ROLLBACK 't'", "SET SESSION xa_detach_on_prepare = OFF",
		"XA START 't'", "INSERT INTO t VALUES (1)", "XA END 't'", "XA ROLLBACK 't'")
}

func factRecover(t *testing.T, s *mariahost.Server) {
	connect(t, s, "app").want(1401, "XA RECOVER")
	connect(t, s, "root").want(0, "XA RECOVER", "GRANT XA_RECOVER_ADMIN ON *.* TO app@localhost")
	connect(t, s, "app").want(0, "XA RECOVER")
}

// factNoWait: MariaDB answers with the number of a wait that was too long.
func factNoWait(t *testing.T, s *mariahost.Server) {
	holder, other := connect(t, s, "app"), connect(t, s, "app")
	holder.want(0, "INSERT INTO effects VALUES ('n')", "BEGIN",
		"UPDATE effects SET k = 'm' WHERE k = 'n'")
	const statement = "SELECT * FROM effects WHERE k = 'n' FOR UPDATE NOWAIT"
	other.want(3572, statement)
	_, err := other.ExecContext(t.Context(), statement)
	if state := xabranch.SQLState(err); state != "40001" {
		t.Errorf("state %q of %v", state, err)
	}
	holder.want(0, "ROLLBACK")
}

// factGrant: MariaDB says that the account is not there (1133).
func factGrant(t *testing.T, s *mariahost.Server) {
	connect(t, s, "root").want(1410, "GRANT PROCESS ON *.* TO nobody@localhost")
}

// factBinaryLog kills the server in the middle of branches, and holds what is in its tables and
// prepared against the binary log, which is what replicas get. That they agree is why MySQL 8.0.30
// is the first version that is let in.
func factBinaryLog(t *testing.T, s *mariahost.Server) {
	const kills, workers = 4, 4
	connect(t, s, "root").want(0, "CREATE TABLE killed (k VARCHAR(64) PRIMARY KEY) ENGINE = InnoDB")
	for round := range kills {
		busy := make(chan struct{}, workers)
		var wg sync.WaitGroup
		for worker := range workers {
			c := connect(t, s, "app")
			wg.Go(func() { branches(c, fmt.Sprintf("k%d.%d", round, worker), busy) })
		}
		for range 40 + round {
			<-busy
		}
		go func() {
			for range busy {
			}
		}()
		s.Kill()
		wg.Wait()
		close(busy)
		if err := s.Restart(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	root := connect(t, s, "root")
	committed, prepared := logged(root)
	rows := setOf(root.list("SELECT k FROM killed", 0))
	if !maps.Equal(rows, committed) {
		t.Errorf("%d effects are in the table, and %d in the binary log: %v, %v", len(rows),
			len(committed), rows, committed)
	}
	if listed := setOf(root.list("XA RECOVER", 3)); !maps.Equal(listed, prepared) {
		t.Errorf("prepared are %v, and by the binary log %v", listed, prepared)
	}
	if len(committed) == 0 {
		t.Error("nothing was committed")
	}
}

// branches runs branches until the server is gone. Each third one is rolled back.
func branches(c conn, prefix string, busy chan<- struct{}) {
	for i := 0; ; i++ {
		key := fmt.Sprintf("'%s.%d'", prefix, i)
		end := "XA COMMIT "
		if i%3 == 2 {
			end = "XA ROLLBACK "
		}
		for _, statement := range []string{"XA START " + key,
			"INSERT INTO killed VALUES (" + key + ")", "XA END " + key, "XA PREPARE " + key,
			end + key} {
			if _, err := c.ExecContext(context.Background(), statement); err != nil {
				return
			}
		}
		busy <- struct{}{}
	}
}

// step is an event of the binary log about a branch of branches, whose names begin with a k.
var step = regexp.MustCompile(`^XA (PREPARE|COMMIT|ROLLBACK) X'(6b[0-9a-f]+)'`)

// logged are the branches that the binary logs have committed, and those that are left prepared.
func logged(root conn) (committed, prepared map[string]bool) {
	committed, prepared = map[string]bool{}, map[string]bool{}
	for _, file := range root.list("SHOW BINARY LOGS", 0) {
		for _, event := range root.list("SHOW BINLOG EVENTS IN '"+file+"'", 5) {
			found := step.FindStringSubmatch(event)
			if found == nil {
				continue
			}
			name, err := hex.DecodeString(found[2])
			if err != nil {
				root.t.Fatal(err)
			}
			key := string(name)
			switch found[1] {
			case "PREPARE":
				prepared[key] = true
			case "COMMIT":
				committed[key] = true
				delete(prepared, key)
			case "ROLLBACK":
				delete(prepared, key)
			}
		}
	}
	return committed, prepared
}

// list is one column of a statement's answer.
func (c conn) list(statement string, column int) (values []string) {
	c.t.Helper()
	rows, err := c.QueryContext(context.Background(), statement)
	if err != nil {
		c.t.Fatalf("%s: %v", statement, err)
	}
	defer rows.Close()
	columns, err := rows.Columns()
	if err != nil {
		c.t.Fatal(err)
	}
	row, into := make([]sql.NullString, len(columns)), make([]any, len(columns))
	for i := range row {
		into[i] = &row[i]
	}
	for rows.Next() {
		if err := rows.Scan(into...); err != nil {
			c.t.Fatal(err)
		}
		values = append(values, row[column].String)
	}
	if err := rows.Err(); err != nil {
		c.t.Fatalf("%s: %v", statement, err)
	}
	return values
}

func setOf(values []string) map[string]bool {
	set := make(map[string]bool, len(values))
	for _, v := range values {
		set[v] = true
	}
	return set
}
