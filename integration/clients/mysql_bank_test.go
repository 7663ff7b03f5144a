//go:build integration || soak

package clients

import (
	"context"
	stdsql "database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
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
	// A SET would make each deadlock in a procedure unprovable: see markersConflictAfterCall.
	`CREATE TRIGGER note BEFORE UPDATE ON acct FOR EACH ROW BEGIN
		IF NEW.bal < 0 THEN SIGNAL SQLSTATE '23514'; END IF;
		IF CONCAT(@account := NEW.id, @is_over := NEW.bal > 100000) = '' THEN BEGIN END; END IF;
	END`,
	`CREATE TRIGGER gavel.cap BEFORE INSERT ON gavel.branch FOR EACH ROW BEGIN
		IF @is_over THEN SET @is_over = 0; SIGNAL SQLSTATE 'P0001'; END IF;
		INSERT INTO gavel.touched VALUES (NEW.name, @account);
		SET @account = NULL;
	END`,
}

// newMixedWorld starts a world with the products of a layout, such as "postgres-mysql". With
// the suffix "+markers", each bank at MySQL or MariaDB has markers and a binary log.
func newMixedWorld(t *testing.T, layout string, options ...func(*rig.Config)) *world {
	t.Helper()
	layout, hasMarkers := strings.CutSuffix(layout, "+markers")
	w := newWorld(t, func(c *rig.Config) {
		for _, option := range options {
			option(c)
		}
		for i, product := range strings.Split(layout, "-") {
			if product != "postgres" {
				c.Databases[i] = rig.DatabaseConfig{Database: banks[i], Schema: []string{},
					MariaDBServer: startMySQL(t, product, banks[i], hasMarkers),
					Markers:       hasMarkers}
			}
		}
	})
	w.hasMarkers = hasMarkers
	for bank, m := range w.mysql {
		rig.Must(t, m.Exec(t.Context(), mysqlSchema...))
		rig.Must(t, m.Exec(t.Context(), "CREATE DATABASE "+unregistered, "CREATE USER stranger",
			"GRANT ALL ON "+bank+".* TO stranger", "GRANT ALL ON "+unregistered+".* TO app",
			// A coordinator that kills sessions would hide a branch that the client has left.
			"REVOKE "+xabranch.ForEither("CONNECTION ADMIN", "CONNECTION_ADMIN")+
				" ON *.* FROM "+rig.CoordinatorRole))
		if hasMarkers {
			rig.Must(t, m.Exec(t.Context(), markerSchema...))
		}
		if m.MariaDB.MySQL() {
			rig.Must(t, m.Exec(t.Context(), "GRANT SESSION_VARIABLES_ADMIN ON *.* TO app"))
		}
	}
	// The owner's open sessions still have the revoked privilege.
	rig.Must(t, w.failOver())
	return w
}

func startMySQL(t *testing.T, product, bank string, needsBinlog bool) *mariahost.Server {
	programs, err := testdb.FindMariaDB()
	rig.Must(t, err)
	if product == "mysql" && !strings.HasPrefix(os.Getenv(testdb.MySQLEnv), "mysql-") {
		programs = mariahost.Installation{Server: testmain.Tool(t, "mysql-8.4") + "/bin/mysqld"}
	}
	// The server's lock timeout must not end a wait that the client has to end.
	settings := []string{"skip-networking=0", "bind-address=127.0.0.1",
		fmt.Sprint("port=", testmain.ReservedPort(t)), "innodb-lock-wait-timeout=600",
		"sync-binlog=1", "server-id=7", fmt.Sprint("innodb-rollback-on-timeout=", bank == bankB)}
	// One MariaDB has no binary log, because only then does it commit in one phase.
	if needsBinlog || product == "mysql" || bank == bankA {
		settings = append(settings, "log-bin=binlog")
	}
	if needsBinlog {
		settings = append(settings, "binlog-format=ROW")
	}
	s, err := programs.Start(t.Context(), mariahost.Config{Name: bank, Settings: settings})
	rig.Must(t, err)
	t.Cleanup(func() {
		s.Kill()
		rig.Must(t, s.Stop(context.Background()))
	})
	return s
}

func (c *trial) hasBinlog(bank string) bool { return c.number(bank, "SELECT @@log_bin") == 1 }

// productOf returns "mysql" or "mariadb", as in the URL of the JDBC driver.
func productOf(m *rig.Database) string {
	if m.MariaDB.MySQL() {
		return "mysql"
	}
	return "mariadb"
}

func formatJDBC(m *rig.Database, driver, user, database string) string {
	return fmt.Sprintf("jdbc:%s://%s/%s?user=%s&useSSL=false&allowMultiQueries=true",
		driver, m.Addr(), database, user)
}

// withMySQL replaces the addresses of the banks that are not at PostgreSQL.
func (w *world) withMySQL(addresses map[string]string) map[string]string {
	for bank, m := range w.mysql {
		addresses[bank] = formatJDBC(m, productOf(m), "app", bank)
	}
	return addresses
}

// convertMySQLAddresses replaces the JDBC URLs of a program, unless its library takes them.
func (c *trial) convertMySQLAddresses(p *program) {
	if slices.Contains(c.library.has, takesJDBC) {
		return
	}
	p.Databases = maps.Clone(p.Databases)
	for bank, address := range p.Databases {
		if rest, isJDBC := strings.CutPrefix(address, "jdbc:"); isJDBC {
			u, err := url.Parse(rest)
			if c.must(err); err != nil {
				return
			}
			options := u.Query()
			u.Scheme, u.User, u.RawQuery = "mysql", url.User(options.Get("user")), ""
			if options.Has("autocommit") {
				options.Add("sessionVariables", "autocommit="+options.Get("autocommit"))
			}
			if list := options["sessionVariables"]; list != nil {
				u.RawQuery = "init_command=" + url.QueryEscape("SET "+strings.Join(list, ", "))
			}
			p.Databases[bank] = u.String()
		}
	}
}

// failFatally is a statement whose error keeps the transaction from committing.
func (c *trial) failFatally(bank string) step {
	if c.mysql[bank] != nil {
		return refuseWith(bank, "40001")
	}
	return sql(bank, "SELECT 1/0")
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

func execMySQL(ctx context.Context, m *rig.Database, text string, args ...any) error {
	_, err := m.AdminSQL.ExecContext(ctx, toMySQL(text, args...))
	return err
}

// readUncommitted also returns the rows of open and prepared branches.
func readUncommitted(
	ctx context.Context, m *rig.Database, query string,
) (values []string, err error) {
	ctx, rollBack := context.WithCancel(ctx)
	defer rollBack()
	tx, err := m.AdminSQL.BeginTx(ctx, &stdsql.TxOptions{Isolation: stdsql.LevelReadUncommitted})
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
func readBinlog(ctx context.Context, m *rig.Database) (events []string, err error) {
	rows, err := m.AdminSQL.QueryContext(ctx, "SHOW BINLOG EVENTS")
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

func findXABranch(ctx context.Context, m *rig.Database, account string) (string, error) {
	touched, err := readUncommitted(ctx, m,
		toMySQL(`SELECT name FROM gavel.touched WHERE account = $1`, account))
	if err != nil {
		return "", err
	}
	conn, err := m.AdminSQL.Conn(ctx)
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

// finishXABranch first kills the session of an attached branch.
func finishXABranch(ctx context.Context, m *rig.Database, verb, text string) error {
	name, err := txn.ParseName(text)
	if err != nil {
		return err
	}
	conn, err := m.AdminSQL.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	if productOf(m) == "mariadb" {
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
