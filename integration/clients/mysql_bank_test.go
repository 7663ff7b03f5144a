//go:build integration || soak

package clients

import (
	"context"
	stdsql "database/sql"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
	"github.com/gavel-tx/gavel/txn"
)

// mysqlSchema imitates the errors of schema. These servers have no deferred constraints, so a
// trigger on gavel.branch refuses a balance above 100,000. The same trigger records the account of
// each branch. A conflict has error 1020, which the client must map to SQLSTATE 40001.
var mysqlSchema = []string{
	`CREATE TABLE acct (id VARCHAR(40) PRIMARY KEY, bal BIGINT NOT NULL)`,
	`CREATE TABLE ledger (transfer VARCHAR(40) PRIMARY KEY)`,
	`CREATE TABLE gavel.touched (name VARCHAR(44) PRIMARY KEY, account VARCHAR(40))`,
	`CREATE FUNCTION refuse(code CHAR(5)) RETURNS INT NO SQL BEGIN
		CASE code
		WHEN '22012' THEN SIGNAL SQLSTATE '22012';
		WHEN '23505' THEN SIGNAL SQLSTATE '23505';
		WHEN '40001' THEN SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1020;
		WHEN '55P03' THEN SIGNAL SQLSTATE '55P03';
		END CASE;
		RETURN 0;
	END`,
	`CREATE TRIGGER note BEFORE UPDATE ON acct FOR EACH ROW BEGIN
		IF NEW.bal < 0 THEN SIGNAL SQLSTATE '23514'; END IF;
		SET @account = NEW.id, @is_over = NEW.bal > 100000;
	END`,
	`CREATE TRIGGER gavel.cap BEFORE INSERT ON gavel.branch FOR EACH ROW BEGIN
		IF @is_over THEN SET @is_over = 0; SIGNAL SQLSTATE 'P0001'; END IF;
		INSERT INTO gavel.touched VALUES (NEW.name, @account);
		SET @account = NULL;
	END`,
}

// mysqlBank is a bank on a private server of MySQL or MariaDB.
type mysqlBank struct {
	// product is "mysql" or "mariadb", as in the URL of its JDBC driver.
	product, name string
	port          int
	admin         *stdsql.DB
}

// newMixedWorld starts a world with the products of a layout, such as "postgres-mysql".
func newMixedWorld(t *testing.T, layout string) *world {
	t.Helper()
	mysql := map[string]*mysqlBank{}
	for i, product := range strings.Split(layout, "-") {
		if product != "postgres" {
			m := &mysqlBank{product: product, name: banks[i], port: testmain.ReservedPort(t)}
			if err := m.start(t); err != nil {
				t.Fatal(err)
			}
			mysql[m.name] = m
		}
	}
	return newWorldWith(t, mysql)
}

func (m *mysqlBank) findInstallation(t *testing.T) (mariahost.Installation, error) {
	if m.product == "mariadb" || strings.HasPrefix(os.Getenv(testdb.MySQLEnv), "mysql-") {
		return testdb.FindMariaDB()
	}
	program := filepath.Join(testmain.Tool(t, "mysql-8.4"), "bin", "mysqld")
	return mariahost.Installation{Server: program}, nil
}

func (m *mysqlBank) start(t *testing.T) error {
	installation, err := m.findInstallation(t)
	if err != nil {
		return err
	}
	// The server's lock timeout must not end a wait that the client has to end.
	settings := []string{"skip-networking=0", "bind-address=127.0.0.1", fmt.Sprint("port=", m.port),
		"innodb-lock-wait-timeout=600", "sync-binlog=1", "server-id=7",
		fmt.Sprint("innodb-rollback-on-timeout=", m.name == bankB)}
	if m.hasBinlog() {
		settings = append(settings, "log-bin=binlog")
	}
	s, err := installation.Start(t.Context(), mariahost.Config{Name: m.name, Settings: settings})
	if err != nil {
		return err
	}
	t.Cleanup(func() {
		s.Kill()
		if err := s.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	})
	setup := append(xabranch.Schema(), "CREATE DATABASE "+m.name, "CREATE DATABASE "+unregistered,
		"CREATE USER app, gavel, stranger", "GRANT ALL ON "+m.name+".* TO app, gavel, stranger",
		"GRANT ALL ON "+unregistered+".* TO app", "USE "+m.name)
	if s.MySQL() {
		setup = append(setup, "GRANT SESSION_VARIABLES_ADMIN ON *.* TO app")
	}
	// The coordinator may not kill sessions, which would hide a branch that the client has left.
	err = s.Exec(t.Context(), slices.Concat(setup, xabranch.ApplicationGrants("app"),
		xabranch.FinishGrants("gavel"), mysqlSchema)...)
	if err != nil {
		return err
	}
	if m.admin, err = stdsql.Open("mysql", s.DSN("root", m.name)); err == nil {
		t.Cleanup(func() { m.admin.Close() })
	}
	return err
}

// hasBinlog is false for one MariaDB, which commits in one phase only without a binary log.
func (m *mysqlBank) hasBinlog() bool { return m.product == "mysql" || m.name == bankA }

func (m *mysqlBank) resourceURL() string {
	return fmt.Sprintf("mysql://gavel@127.0.0.1:%d/%s", m.port, m.name)
}

func (m *mysqlBank) jdbcURL(driver, user, database string) string {
	return fmt.Sprintf("jdbc:%s://127.0.0.1:%d/%s?user=%s&useSSL=false&allowMultiQueries=true",
		driver, m.port, database, user)
}

// withMySQL replaces the addresses of the banks that are not at PostgreSQL.
func (w *world) withMySQL(addresses map[string]string) map[string]string {
	for bank, m := range w.mysql {
		addresses[bank] = m.jdbcURL(m.product, "app", bank)
	}
	return addresses
}

// mysqlIdioms has the equivalents of the rows' PostgreSQL idioms. No two patterns overlap.
var mysqlIdioms = map[*regexp.Regexp]string{
	regexp.MustCompile(`1/0`):                               "refuse('22012')",
	regexp.MustCompile(`1 / CAST\((.*) AS int\)`):           "IF($1, 1, refuse('22012'))",
	regexp.MustCompile(`SET LOCAL application_name = (.*)`): "DO GET_LOCK($1, 0)",
	regexp.MustCompile(`= ANY`):                             "IN ",
}

// toMySQL translates a statement, and inlines its arguments. They must not need escaping.
func toMySQL(text string, args ...any) string {
	for pattern, replacement := range mysqlIdioms {
		text = pattern.ReplaceAllString(text, replacement)
	}
	for i, arg := range args {
		if list, is := arg.([]string); is {
			arg = strings.Join(list, "', '")
		}
		text = strings.ReplaceAll(text, fmt.Sprint("$", i+1), fmt.Sprintf("'%v'", arg))
	}
	return text
}

func (w *world) translateSteps(steps []step) []step {
	steps = slices.Clone(steps)
	for i, s := range steps {
		if steps[i].Steps = w.translateSteps(s.Steps); w.mysql[s.At] != nil {
			steps[i].Text = toMySQL(s.Text)
		}
		if s.Do == "request" && len(w.mysql) > 0 {
			var called step
			if err := json.Unmarshal([]byte(s.Payload), &called); err != nil {
				w.t.Error(err)
			}
			steps[i] = request(s.URL, w.translateSteps(called.Steps)...)
		}
	}
	return steps
}

func (m *mysqlBank) exec(ctx context.Context, text string, args ...any) error {
	_, err := m.admin.ExecContext(ctx, toMySQL(text, args...))
	return err
}

// readColumn also returns the rows of open and prepared branches.
func (m *mysqlBank) readColumn(ctx context.Context, query string) (values []string, err error) {
	ctx, rollBack := context.WithCancel(ctx)
	defer rollBack()
	tx, err := m.admin.BeginTx(ctx, &stdsql.TxOptions{Isolation: stdsql.LevelReadUncommitted})
	if err != nil {
		return nil, err
	}
	rows, err := tx.QueryContext(ctx, query)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var value string
		if err := rows.Scan(&value); err != nil {
			return nil, err
		}
		values = append(values, value)
	}
	return values, rows.Err()
}

// readBinlog returns the description of each event.
func (m *mysqlBank) readBinlog(ctx context.Context) (events []string, err error) {
	rows, err := m.admin.QueryContext(ctx, "SHOW BINLOG EVENTS")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var other, info string
		if err := rows.Scan(&other, &other, &other, &other, &other, &info); err != nil {
			return nil, err
		}
		events = append(events, info)
	}
	return events, rows.Err()
}

func (m *mysqlBank) findPrepared(ctx context.Context, account string) (string, error) {
	touched, err := m.readColumn(ctx,
		toMySQL(`SELECT name FROM gavel.touched WHERE account = $1`, account))
	if err != nil {
		return "", err
	}
	conn, err := m.admin.Conn(ctx)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	listed, err := xabranch.Recover(ctx, conn)
	for name := range listed.Names {
		if slices.Contains(touched, name.String()) {
			return name.String(), nil
		}
	}
	return "", err
}

// finishPrepared first kills the session of an attached branch.
func (m *mysqlBank) finishPrepared(ctx context.Context, verb, text string) error {
	name, err := txn.ParseName(text)
	if err != nil {
		return err
	}
	conn, err := m.admin.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	if m.product == "mariadb" {
		seen, err := xabranch.Sight(ctx, conn, []txn.Name{name})
		if err == nil && seen[name].State == xabranch.StateAttached {
			err = xabranch.Detach(ctx, conn, seen[name].Session)
		}
		if err != nil {
			return err
		}
	}
	began, all := time.Now(), []txn.Name{name}
	if !testmain.Poll(hang, func() bool {
		var seen map[txn.Name]xabranch.Seen
		seen, err = xabranch.Sight(ctx, conn, all)
		return err != nil || seen[name].State == xabranch.StateFree
	}) {
		return fmt.Errorf("branch %s stays attached", name)
	}
	if err != nil {
		return err
	}
	// MariaDB does not show when the detach is complete.
	pause.For(ctx, 10*xabranch.Settle+time.Since(began))
	return xabranch.Finish(ctx, conn, verb == "COMMIT", all)[0].Err
}

// lockHolder returns the session that holds a user lock, or 0.
func (c *trial) lockHolder(bank, name string) int {
	return c.number(bank, `SELECT COALESCE(IS_USED_LOCK($1), 0)`, name)
}

func (c *trial) killMySQLSession(bank, name string) bool {
	session := c.lockHolder(bank, name)
	if session == 0 {
		return false
	}
	c.exec(bank, fmt.Sprint("KILL ", session))
	return testmain.Poll(c.limit, func() bool { return c.lockHolder(bank, name) == 0 })
}
