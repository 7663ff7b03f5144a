//go:build integration || soak

package system

import (
	"maps"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

// TestMariaDBDetachesDurablyInReplayMode checks what the Java client relies on at MariaDB 10.11.
// With pseudo_slave_mode, a prepared branch leaves its session, survives a crash, and reaches the
// binary log.
func TestMariaDBDetachesDurablyInReplayMode(t *testing.T) {
	s := testdb.StartMariaDB(t, mariahost.Config{Name: "replay",
		Settings: []string{"log-bin=binlog", "sync-binlog=1"}})
	err := s.Exec(t.Context(), "CREATE DATABASE bank", "CREATE USER app@localhost",
		"CREATE TABLE bank.effects (k VARCHAR(64) PRIMARY KEY) ENGINE = InnoDB",
		"GRANT ALL ON bank.* TO app@localhost")
	if err != nil {
		t.Fatal(err)
	}
	app := connectMySQL(t, s, "app")
	for _, key := range []string{"'k1'", "'k2'", "'k3'", "'k4'"} {
		app.want(0, "XA START "+key, "INSERT INTO effects VALUES ("+key+")",
			"SET pseudo_slave_mode = 1", "XA END "+key, "XA PREPARE "+key, "COMMIT",
			"SET pseudo_slave_mode = 0")
	}
	connectMySQL(t, s, "root").want(0, "XA COMMIT 'k1'")
	s.Kill()
	if err := s.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	root := connectMySQL(t, s, "root")
	root.want(0, "XA COMMIT 'k2'", "XA ROLLBACK 'k3'")
	committed, prepared := readLoggedBranches(root)
	rows, want := setOf(root.list("SELECT k FROM effects", 0)), setOf([]string{"k1", "k2"})
	if !maps.Equal(rows, want) || !maps.Equal(committed, want) {
		t.Errorf("the table has %v and the binary log %v, want %v", rows, committed, want)
	}
	if listed := setOf(root.list("XA RECOVER", 3)); !listed["k4"] || !maps.Equal(listed, prepared) {
		t.Errorf("the server has prepared %v and the binary log %v, want k4", listed, prepared)
	}
}
