//go:build integration || soak

package mysql_test

import (
	"database/sql/driver"
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/mysettings"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/txn"
)

// xaRisks starts the warning about the limits of XA.
const xaRisks = "XA has risks"

// describe returns the description, and its findings by level. The findings omit the warnings about
// XA and about MariaDB's migrations, which no set-up removes.
func describe(
	t *testing.T, c mysql.Config,
) (participant.Description, map[participant.Level]string) {
	t.Helper()
	r, err := mysql.New(c)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	d, err := r.Describe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	found := map[participant.Level]string{}
	for _, check := range d.Checks {
		if !strings.HasPrefix(check.What, xaRisks) &&
			(onMySQL || !strings.Contains(check.What, migrationRisk)) {
			found[check.Level] += check.What + " | " + check.Fix + "\n"
		}
		if (check.Fix == "") != (check.Level == participant.LevelOK) || check.What == "" {
			t.Errorf("check %+v", check)
		}
	}
	return d, found
}

func TestDescribe(t *testing.T) {
	d, found := describe(t, config(srv))
	if d.Kind != "mysql" || strings.Contains(d.Version, "MariaDB") == onMySQL ||
		d.Identity.IsZero() ||
		!d.Evidence || d.OnePhase || d.Delegate {
		t.Errorf("described as %+v", d)
	}
	for level, text := range found {
		if level != participant.LevelOK {
			t.Errorf("%v: %s", level, text)
		}
	}
}

// A process can die at any moment, so it must not prepare a transaction that no sweep would finish.
func TestDescribePreparesNothing(t *testing.T) {
	root := connect(t, srv, "root", "bank")
	countPrepares := func() (count string) {
		err := root.QueryRowContext(t.Context(), "SHOW GLOBAL STATUS LIKE 'Com_xa_prepare'").
			Scan(new(string), &count)
		if err != nil {
			t.Fatal(err)
		}
		return count
	}
	before := countPrepares()
	describe(t, config(srv))
	if after := countPrepares(); after != before {
		t.Errorf("the server has counted %s XA PREPAREs, and %s before", after, before)
	}
}

// TestDescribeFindsFaults makes each fault at the server, or in the set-up of an account.
func TestDescribeFindsFaults(t *testing.T) {
	root := connect(t, srv, "root", "bank")
	end := pick("CONNECTION ADMIN", "CONNECTION_ADMIN")
	other, asRoot := config(srv), config(srv)
	other.Expect = txn.Identity{System: 1, Database: 1}
	asRoot.DSN = srv.DSN("root", "bank")
	ahead := config(srv)
	d, _ := describe(t, ahead)
	ahead.Expect, ahead.Seen = d.Identity, txn.Position{Timeline: 1, LSN: 1 << 62}
	plain := config(srv)
	plain.DSN = srv.DSN("app", "bank")
	for _, c := range []struct {
		do, undo string
		c        mysql.Config
		level    participant.Level
		say      string
	}{
		{"DO 0", "DO 0", other, participant.LevelFail, "which was registered"},
		{"DO 0", "DO 0", ahead, participant.LevelFail, "went backwards"},
		{"DO 0", "DO 0", plain, participant.LevelWarn, "lacks PROCESS"},
		{"SET GLOBAL read_only = 1", "SET GLOBAL read_only = 0", config(srv),
			participant.LevelFail, "point the DSN at the primary"},
		{"SET GLOBAL innodb_flush_log_at_trx_commit = 2",
			"SET GLOBAL innodb_flush_log_at_trx_commit = 1", config(srv), participant.LevelFail,
			"can be lost by a power failure"},
		{"CREATE TABLE bank.plain (i INT) ENGINE = MyISAM", "DROP TABLE bank.plain", config(srv),
			participant.LevelWarn, "not of InnoDB"},
		{"REVOKE " + end + " ON *.* FROM gavel@localhost",
			"GRANT " + end + " ON *.* TO gavel@localhost", config(srv),
			participant.LevelWarn, "GRANT " + end + " ON"},
		{"RENAME TABLE gavel.resolver TO bank.aside", "RENAME TABLE bank.aside TO gavel.resolver",
			config(srv), participant.LevelWarn, "privileges on gavel's tables were not checked"},
		{"RENAME TABLE gavel.horizon TO bank.aside", "RENAME TABLE bank.aside TO gavel.horizon",
			config(srv), participant.LevelWarn, "CREATE TABLE IF NOT EXISTS gavel.horizon"},
	} {
		root.run(c.do)
		_, found := describe(t, c.c)
		root.run(c.undo)
		if !strings.Contains(found[c.level], c.say) {
			t.Errorf("%s: found %v, want %q", c.do, found, c.say)
		}
	}
}

// TestDescribeFindsForgottenBranches: another program has prepared one and ended.
func TestDescribeFindsForgottenBranches(t *testing.T) {
	root := connect(t, srv, "root", "bank")
	other := connect(t, srv, "root", "bank")
	root.run("CREATE TABLE bank.orders (id INT PRIMARY KEY) ENGINE = InnoDB")
	for _, statement := range []string{"XA START 'order_981'", "INSERT INTO bank.orders VALUES (1)",
		"XA END 'order_981'", "XA PREPARE 'order_981'"} {
		other.run(statement)
	}
	if err := other.Raw(func(any) error { return driver.ErrBadConn }); err == nil {
		t.Fatal("the session stays")
	}
	old := config(srv)
	old.OldAfter = time.Nanosecond
	// InnoDB makes the list anew only if it was not read for a tenth of a second.
	looked := time.Now()
	testmain.Await(t, "the branch to be found", func() bool {
		if time.Since(looked) < time.Second/5 {
			return false
		}
		_, found := describe(t, old)
		looked = time.Now()
		return strings.Contains(found[participant.LevelWarn], "have not ended for 0s: ")
	})
	if _, found := describe(t, config(srv)); found[participant.LevelWarn] != "" {
		t.Errorf("a branch of a moment is old: %v", found)
	}
	root.run("XA ROLLBACK 'order_981'")
	root.run("DROP TABLE bank.orders")
}

// paste runs the SQL of a finding's advice as an operator would: all of it, as it is.
func paste(t *testing.T, s *mariahost.Server, fix string) {
	t.Helper()
	for _, statement := range strings.Split(comments.ReplaceAllString(fix, ""), ";") {
		if strings.TrimSpace(statement) != "" {
			if err := s.Exec(t.Context(), statement); err != nil {
				t.Errorf("paste %q: %v", fix, err)
			}
		}
	}
}

var comments = regexp.MustCompile(`--[^\n]*`)

// The advice of each finding that a statement can correct is that statement.
func TestAdviceCanBePasted(t *testing.T) {
	s := startBare(t, "log-bin=b", "sync-binlog=1")
	if err := setUp(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	r, err := mysql.New(config(s))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	end := pick("CONNECTION ADMIN", "CONNECTION_ADMIN")
	faults := []string{
		"REVOKE SELECT ON gavel.* FROM gavel@localhost",
		"REVOKE UPDATE ON gavel.* FROM gavel@localhost; UPDATE gavel.identity SET high = high + 1",
		"REVOKE INSERT ON gavel.* FROM gavel@localhost",
		"REVOKE UPDATE ON gavel.* FROM gavel@localhost",
		"REVOKE DELETE ON gavel.* FROM gavel@localhost",
		"REVOKE PROCESS, " + end + " ON *.* FROM gavel@localhost",
		"REVOKE " + end + " ON *.* FROM gavel@localhost",
		"DROP TABLE gavel.horizon",
		"ALTER TABLE gavel.resolver ENGINE = MyISAM",
		"CREATE TABLE bank.`odd ``name` (i INT) ENGINE = MyISAM",
		"SET GLOBAL innodb_flush_log_at_trx_commit = 2",
		"SET GLOBAL sync_binlog = 0",
		"SET GLOBAL binlog_format = 'STATEMENT'",
	}
	if onMySQL {
		faults = append(faults, "REVOKE XA_RECOVER_ADMIN ON *.* FROM gavel@localhost",
			"REVOKE SELECT ON performance_schema.data_locks FROM gavel@localhost")
	}
	for _, fault := range faults {
		if err := s.Exec(t.Context(), strings.Split(fault, "; ")...); err != nil {
			t.Fatal(err)
		}
		found := 0
		for again := range 2 {
			d, err := r.Describe(t.Context())
			if err != nil {
				t.Fatalf("%s: %v", fault, err)
			}
			for _, c := range d.Checks {
				switch {
				case c.Level == participant.LevelOK, strings.HasPrefix(c.What, xaRisks):
				case strings.Contains(c.What, migrationRisk): // It has a separate test.
				case again == 1:
					t.Errorf("%s: after the advice: %+v", fault, c)
				default:
					found++
					paste(t, s, c.Fix)
				}
			}
		}
		if found == 0 {
			t.Errorf("%s: not found", fault)
		}
	}
}

// A position that cannot be written down is not told, and a failure to ask is no finding.
func TestDescribeCannotSettle(t *testing.T) {
	root := connect(t, srv, "root", "bank")
	root.run("UPDATE gavel.identity SET high = high + 1")
	root.run("REVOKE UPDATE ON gavel.* FROM gavel@localhost")
	d, found := describe(t, config(srv))
	root.run("GRANT UPDATE ON gavel.* TO gavel@localhost")
	if d.Position != (txn.Position{}) ||
		!strings.Contains(found[participant.LevelFail], "cannot be stored") {
		t.Errorf("described at %+v: %v", d.Position, found)
	}

	root.run("SET GLOBAL innodb_lock_wait_timeout = 1")
	defer root.run("SET GLOBAL innodb_lock_wait_timeout = 50")
	root.run("START TRANSACTION")
	root.run("UPDATE gavel.identity SET writes = writes + 1")
	defer root.run("ROLLBACK")
	r, err := mysql.New(config(srv))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if d, err := r.Describe(t.Context()); xabranch.Number(err) != 1205 {
		t.Errorf("described behind a lock: %+v, %v", d, err)
	}
}

// startBare starts a server without the set-up, which ends with the test.
func startBare(t *testing.T, settings ...string) *mariahost.Server {
	t.Helper()
	s := testdb.StartMariaDB(t, mariahost.Config{Name: "bare", Settings: settings})
	return s
}

// A server without the set-up is described, and used for nothing.
func TestWithoutSetup(t *testing.T) {
	s := startBare(t)
	if err := s.Exec(t.Context(), "CREATE DATABASE bank"); err != nil {
		t.Fatal(err)
	}
	c := config(s)
	c.DSN = s.DSN("root", "bank")
	d, found := describe(t, c)
	if d.Evidence || !d.Identity.IsZero() ||
		!strings.Contains(found[participant.LevelFail], "CREATE TABLE IF NOT EXISTS gavel.branch") {
		t.Errorf("described as %+v", d)
	}
	if _, err := mysql.Open(t.Context(), c); !errors.Is(err, xabranch.ErrNoSetup) {
		t.Errorf("opened: %v", err)
	}
	// What the finding says to paste is all that is missing, and may be pasted twice.
	for range 2 {
		if err := s.Exec(t.Context(), xabranch.Schema()...); err != nil {
			t.Fatal(err)
		}
	}
	if _, found = describe(t, c); found[participant.LevelFail] != "" {
		t.Error(found)
	}
}

// A MariaDB that loses prepared branches is refused by its version. A newer one that calls itself
// by that version stands in for it.
func TestOldMariaDBIsRefused(t *testing.T) {
	s := startBare(t, "version=10.5.1-MariaDB")
	if err := setUp(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	if _, err := mysql.Open(t.Context(), config(s)); !errors.Is(err, xabranch.ErrTooOld) ||
		!strings.Contains(err.Error(), "10.5.1") {
		t.Errorf("opened: %v", err)
	}
	if _, found := describe(t, config(s)); !strings.Contains(found[participant.LevelFail],
		"upgrade the server to MariaDB 10.5.2") {
		t.Errorf("described as %v", found)
	}
	v := connect(t, s, "app", "bank").begin(newName(), "k").Prepare(t.Context(),
		xabranch.PrepareOptions{})
	if v.Vote != txn.VoteNo || !errors.Is(v.Err, xabranch.ErrTooOld) {
		t.Errorf("vote %v (%s)", v.Vote, v.Reason)
	}
}

// What is set for applications does not reach the sessions of the adapter.
func TestSettingsReplaceThoseOfApplications(t *testing.T) {
	s := connect(t, srv, "root", "bank")
	limit := pick("max_statement_time", "max_execution_time")
	level := pick("tx_isolation", "transaction_isolation")
	s.run("SET SESSION " + limit + " = 7, " + level + ` = 'SERIALIZABLE', autocommit = 0,
		sql_select_limit = 1, innodb_lock_wait_timeout = 50`)
	if err := mysettings.Set(t.Context(), s.Conn); err != nil {
		t.Fatal(err)
	}
	for _, setting := range mysql.Settings {
		s.run(setting)
	}
	got := s.ask("SELECT CONCAT_WS(' ', FLOOR(@@" + limit + "), @@" + level + `, @@autocommit + 0,
		@@sql_select_limit, @@innodb_lock_wait_timeout)`)
	if want := "0 READ-COMMITTED 1 18446744073709551615 5"; got != want {
		t.Errorf("set %s, want %s", got, want)
	}
}

// A MySQL that may lose branches in a crash is refused by its version, unless it is asked for. A
// MariaDB that calls itself by that version stands in for it.
func TestOldMySQLIsRefused(t *testing.T) {
	s := startBare(t, "version=8.0.29")
	if err := setUp(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	if _, err := mysql.Open(t.Context(), config(s)); !errors.Is(err, xabranch.ErrMySQL) ||
		!strings.Contains(err.Error(), "8.0.29") {
		t.Errorf("opened without being asked: %v", err)
	}
	_, found := describe(t, config(s))
	if !strings.Contains(found[participant.LevelFail], "upgrade the server to MySQL 8.0.30") {
		t.Errorf("described as %v", found)
	}
	app := connect(t, s, "app", "bank")
	v := app.begin(newName(), "k").Prepare(t.Context(), xabranch.PrepareOptions{})
	if v.Vote != txn.VoteNo || !errors.Is(v.Err, xabranch.ErrMySQL) {
		t.Errorf("vote %v (%s)", v.Vote, v.Reason)
	}
	c := config(s)
	c.Experimental = true
	r := openResource(t, c)
	if _, found = describe(t, c); !strings.Contains(found[participant.LevelWarn],
		"--experimental-mysql") || found[participant.LevelFail] != "" {
		t.Errorf("described as %v", found)
	}
	name := newName()
	v = connect(t, s, "app", "bank").begin(name, name.String()).Prepare(t.Context(),
		xabranch.PrepareOptions{Experimental: true})
	standing(t, r.Commit, newFence(), participant.Branch{Name: name, Evidence: v.Evidence},
		txn.StandingCommitted)
}
