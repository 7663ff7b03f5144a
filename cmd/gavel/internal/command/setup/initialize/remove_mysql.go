package initialize

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
)

// The queries of a removal at MariaDB and MySQL. In the grant tables, Db is a LIKE pattern.
const (
	accountSQL = `CONCAT(QUOTE(User), '@', QUOTE(Host))`
	// isConnectGrantSQL matches the row of mysql.db with which init lets an account connect.
	isConnectGrantSQL = `Show_view_priv = 'Y' AND Select_priv = 'N'`
	plainDatabaseSQL  = `REPLACE(Db, CHAR(92 USING ascii), '')`

	grantedDatabasesSQL = `SELECT schema_name FROM information_schema.schemata
		WHERE HEX(schema_name) IN (SELECT HEX(` + plainDatabaseSQL + `) FROM mysql.db
			WHERE ` + isConnectGrantSQL + `
			AND (User, Host) IN (SELECT User, Host FROM mysql.db WHERE Db = 'gavel'))`
	// revokeConnectSQL takes a user and a database.
	revokeConnectSQL = "SELECT CONCAT('REVOKE SHOW VIEW ON `', REPLACE(Db, '`', '``'), " +
		"'`.* FROM ', " + accountSQL + ") FROM mysql.db WHERE User = ? AND " + plainDatabaseSQL +
		" = ? AND " + isConnectGrantSQL
	// revokeTablesSQL takes a list of tables. DROP TABLE would leave their grants behind.
	revokeTablesSQL = `SELECT CONCAT('REVOKE ALL ON gavel.', Table_name, ' FROM ', ` + accountSQL +
		`) FROM mysql.tables_priv WHERE Db = 'gavel' AND FIND_IN_SET(Table_name, ?)`
	// otherGrantsSQL takes a user twice, and lists the databases of grants that init does not make.
	otherGrantsSQL = `SELECT Db FROM mysql.db
			WHERE User = ? AND Db <> 'gavel' AND NOT (` + isConnectGrantSQL + `)
		UNION SELECT Db FROM mysql.tables_priv
			WHERE User = ? AND Db NOT IN ('gavel', 'performance_schema')`

	decidedSQL = `SELECT txid FROM gavel.marker WHERE decision IS NOT NULL LIMIT 1`

	mysqlContentsSQL = `SELECT table_name FROM information_schema.tables
			WHERE table_schema = 'gavel' AND NOT FIND_IN_SET(table_name, ?)
		UNION SELECT routine_name FROM information_schema.routines WHERE routine_schema = 'gavel'
		UNION SELECT event_name FROM information_schema.events WHERE event_schema = 'gavel'`
	// mysqlDependentsSQL takes a pattern for the qualified names of gavel's tables.
	mysqlDependentsSQL = `SELECT name FROM (
		SELECT CONCAT('view ', table_schema, '.', table_name) AS name, view_definition AS body
			FROM information_schema.views
		UNION ALL SELECT CONCAT('routine ', routine_schema, '.', routine_name), routine_definition
			FROM information_schema.routines
		UNION ALL SELECT CONCAT('trigger ', trigger_schema, '.', trigger_name), action_statement
			FROM information_schema.triggers
		UNION ALL SELECT CONCAT('table ', constraint_schema, '.', table_name),
			CONCAT(unique_constraint_schema, '.', referenced_table_name)
			FROM information_schema.referential_constraints) AS objects WHERE body REGEXP ?`
)

// mysqlRemoval plans the removal of one resource. All databases of a server share gavel's tables.
type mysqlRemoval struct {
	*removal
	conn *sql.Conn
	sec  *section
	d    *database
	// hasMarkers is set if gavel.marker exists when the steps that are being planned run.
	hasMarkers bool
}

func (r *removal) planMySQLRemoval(ctx context.Context, sec *section, d *database) error {
	return r.withMySQL(ctx, d, func(ctx context.Context, conn *sql.Conn) error {
		m := mysqlRemoval{r, conn, sec, d, slices.Contains(d.inventory.Own, "marker")}
		obstacle, err := m.findActivity(ctx, conn, false)
		if err != nil {
			return err
		}
		if obstacle != "" {
			r.plan.refuse(sec, obstacle)
			return nil
		}
		sec.addComment("This SQL repeats no checks. Keep the applications and the coordinator " +
			"away from the database.")
		users, err := m.planDetaching(ctx)
		if err != nil || !r.isLastAtServer(d) {
			return err
		}
		if len(users) > 0 {
			sec.keep("gavel's tables and accounts, for database " + summarize(users))
			return nil
		}
		if err := m.planDroppingTables(ctx); err != nil {
			return err
		}
		m.hasMarkers = false
		for _, other := range r.listAtServer(d) {
			if err := m.planDroppingAccount(ctx, other); err != nil {
				return err
			}
		}
		return nil
	})
}

// findActivity describes a coordinator or a prepared branch at the database, or returns "". With
// isServerWide, the branches of all databases count.
func (m mysqlRemoval) findActivity(
	ctx context.Context, conn *sql.Conn, isServerWide bool,
) (string, error) {
	if m.d.hasNamesakes() && !m.d.isSetUp() {
		return "", nil // No coordinator can work here, and the adapter would read the namesakes.
	}
	l, err := listActivity(ctx, m.d)
	hasBranches := len(l.Branches) > 0
	if err == nil && isServerWide {
		var prepared xabranch.Prepared
		prepared, err = xabranch.Recover(ctx, conn)
		hasBranches = len(prepared.Names) > 0
	}
	switch {
	case len(l.Coordinators) > 0:
		return usedByCoordinator + ". " + m.describeDetaching(m.d), err
	case hasBranches:
		return "branches are prepared. " + m.describeRecovery(), err
	case err != nil || !isServerWide || !m.hasMarkers:
		return "", err
	}
	decided, err := queryTexts(ctx, conn, decidedSQL)
	if len(decided) > 0 {
		return "gavel.marker has decisions that other databases may need. " + markerRemovalFix, err
	}
	return "", err
}

// addStep adds statements that run only if there is still no activity.
func (m mysqlRemoval) addStep(verb, object string, isServerWide bool, statements ...string) {
	m.sec.addSQL(statements...)
	run := func(ctx context.Context, conn *sql.Conn) error {
		obstacle, err := m.findActivity(ctx, conn, isServerWide)
		if obstacle != "" {
			return &exit.Error{Code: exit.Refused, What: "resource " + m.d.name + ": " + obstacle}
		}
		for _, statement := range append([]string{"SET lock_wait_timeout = 5"}, statements...) {
			if err == nil {
				_, err = conn.ExecContext(ctx, statement)
			}
		}
		return err
	}
	m.sec.add(verb, object, func(ctx context.Context) error { return m.withMySQL(ctx, m.d, run) })
}

// planDetaching removes the signs that the database uses gavel's tables. It returns the databases
// that have such signs after this run.
func (m mysqlRemoval) planDetaching(ctx context.Context) (users []string, err error) {
	var resolved []string
	if !slices.Contains(m.d.inventory.Namesakes, "resolver") {
		if resolved, err = listResolvedDatabases(ctx, m.conn); err != nil {
			return nil, err
		}
	}
	statements, err := queryTexts(ctx, m.conn, revokeConnectSQL, m.d.role, m.d.database)
	if err != nil {
		return nil, err
	}
	if len(m.d.inventory.Own) == 0 {
		statements = nil // Without a set-up, the account may only share the coordinator's name.
	}
	statements = append(statements, m.listUndoing(m.sec, m.d, func(a addition) bool {
		return a.database != "" && !slices.Contains(statements, a.undo)
	})...)
	if slices.Contains(resolved, m.d.database) {
		statements = append(statements, "DELETE FROM gavel.resolver WHERE db = "+
			databaseIDSQL(fmt.Sprintf("X'%x'", m.d.database)))
	}
	if m.hasMarkers {
		optIn := optInRowSQL(m.d.database)
		rows, err := queryTexts(ctx, m.conn, "SELECT name FROM "+optIn)
		if err != nil {
			return nil, err
		}
		if len(rows) > 0 {
			statements = append(statements, "DELETE FROM "+optIn)
		}
	}
	if len(statements) > 0 {
		m.addStep("revoke", "the coordinator's use of "+m.d.database, false, statements...)
	}
	granted, err := queryTexts(ctx, m.conn, grantedDatabasesSQL)
	users = slices.DeleteFunc(append(granted, resolved...),
		func(name string) bool { return m.isRemoved(m.d, name) })
	slices.Sort(users)
	return slices.Compact(users), err
}

func (m mysqlRemoval) planDroppingTables(ctx context.Context) error {
	names := m.d.inventory.Own
	if len(names) == 0 {
		return nil
	}
	obstacle, err := m.findActivity(ctx, m.conn, true)
	if err != nil {
		return err
	}
	if obstacle != "" {
		m.plan.refuse(m.sec, obstacle)
	}
	dependents, err := queryTexts(ctx, m.conn, mysqlDependentsSQL,
		"\\bgavel`?[.]`?("+strings.Join(names, "|")+")\\b")
	if err != nil {
		return err
	}
	if len(dependents) > 0 {
		m.refuseDependents(m.sec, strings.Join(dependents, ", "))
	}
	others, err := queryTexts(ctx, m.conn, mysqlContentsSQL, strings.Join(names, ","))
	if err != nil {
		return err
	}
	statements, err := queryTexts(ctx, m.conn, revokeTablesSQL, strings.Join(names, ","))
	if err != nil {
		return err
	}
	list := "gavel." + strings.Join(names, ", gavel.")
	statements = append(statements, "DROP TABLE "+list)
	isUnused := len(others) == 0 && !m.isRemoved(m.d, "gavel")
	if isUnused && m.isRecorded(m.d, addition{undo: dropDatabaseSQL}) {
		m.addStep("drop", "the tables "+list+"; the database gavel", true,
			append(statements, dropDatabaseSQL)...)
		return nil
	}
	m.addStep("drop", "the tables "+list, true, statements...)
	if isUnused {
		keepUnproven(m.sec, "the database gavel", dropDatabaseSQL)
		return nil
	}
	m.sec.keep("the database gavel, for " + cmp.Or(summarize(others), "your application"))
	return nil
}

func (m mysqlRemoval) planDroppingAccount(ctx context.Context, d *database) error {
	if !m.isFirst("role", d.accountKey()) {
		return nil
	}
	if m.isRoleGone[d.accountKey()] = !d.hasRole; !d.hasRole {
		return nil
	}
	isGenerated, err := m.hasGeneratedPassword(d)
	if err != nil {
		return err
	}
	uses, err := queryTexts(ctx, m.conn, otherGrantsSQL, d.role, d.role)
	if err != nil {
		return err
	}
	// Init creates one account, and only for a user that has no other account.
	isFromInit := len(d.my.finishers) == 1 && (isGenerated || exists(m.accountMarkFile(d)))
	for _, account := range d.my.finishers {
		quoted, err := dbsetup.QuoteAccount(account)
		switch object := "account " + account; {
		case err != nil:
			return err
		case len(uses) > 0:
			m.sec.keep(object + ": it has privileges in database " + summarize(uses))
		case !isFromInit:
			keepUnproven(m.sec, object, "DROP USER "+quoted)
		default:
			m.addStep("drop", object, true, "DROP USER "+quoted)
			m.isRoleGone[d.accountKey()] = true
			continue
		}
		statements := m.listUndoing(m.sec, d,
			func(a addition) bool { return a.database == "" && a.grantee == account })
		if len(statements) > 0 {
			m.addStep("undo", "init's grants: "+strings.Join(statements, "; "), true, statements...)
		}
	}
	return nil
}
