package initialize

import (
	"context"
	"crypto/sha1"
	"database/sql"
	"fmt"
	"regexp"
	"slices"
	"strings"

	driver "github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/mysql/mylogin"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
)

// mysqlFacts are what the survey finds at MariaDB or MySQL.
type mysqlFacts struct {
	// finishers are the accounts of the coordinator's user.
	finishers []string
	state     dbsetup.State
}

const serverColumn = `CONCAT_WS(' ', @@hostname, @@port, @@socket, @@datadir)`

func (s *setup) openMySQL(t resource.Target) *sql.DB {
	return sql.OpenDB(mylogin.Connector{DSN: t.DSN, Credentials: t.Credentials(),
		Timeout: s.timeout, Adjust: func(*driver.Config) {}})
}

func (s *setup) locateMySQL(ctx context.Context, t resource.Target) (found location, err error) {
	db := s.openMySQL(t)
	defer db.Close()
	err = db.QueryRowContext(ctx, "SELECT "+serverColumn+", DATABASE()").
		Scan(&found.server, &found.database)
	return found, err
}

func (s *setup) surveyMySQL(ctx context.Context, d *database) error {
	server, err := dbsetup.NewMySQL(d.name, d.admin, nil, nil)
	if err != nil {
		return err
	}
	server.PrintOption, d.my = printOption, &mysqlFacts{}
	if d.isDelegate, err = server.HasMarkers(ctx, s.timeout); err != nil {
		return err
	}
	return server.WithConn(ctx, s.timeout, func(ctx context.Context, conn *sql.Conn) error {
		d.version, _, _ = strings.Cut("MySQL "+server.Place.Version, "-")
		if server.Place.MariaDB() {
			d.version = strings.Replace(d.version, "MySQL", "MariaDB", 1)
		}
		var self string
		err := conn.QueryRowContext(ctx, "SELECT "+serverColumn+`, CURRENT_USER(),
			COALESCE((SELECT MIN(schema_name) FROM information_schema.schemata
				WHERE schema_name = ?), '')`, server.Database).Scan(&d.server, &self, &d.database)
		if err != nil {
			return err
		}
		if d.database == "" {
			return exit.Usagef("Correct the URL, or create the database.", "resource %s: the "+
				"database of the URL does not exist, or its user may not see it", d.name)
		}
		accounts, err := queryTexts(ctx, conn, "SELECT CONCAT(user, '@', host) FROM mysql.user")
		canSeeAll := !dbsetup.IsAccessDenied(err)
		if !canSeeAll {
			accounts = []string{self}
		} else if err != nil {
			return err
		}
		if err := s.matchAccounts(d, accounts, canSeeAll); err != nil {
			return err
		}
		if d.inventory, err = dbsetup.TakeMySQLInventory(ctx, conn); err != nil {
			return err
		}
		if d.my.state, err = inspectMySQL(ctx, conn, d, canSeeAll); err != nil {
			return err
		}
		return s.checkCanCreateRole(d)
	})
}

// withMySQL calls use with a session of the administrator.
func (s *setup) withMySQL(
	ctx context.Context, d *database, use func(context.Context, *sql.Conn) error,
) error {
	server, err := dbsetup.NewMySQL(d.name, d.admin, nil, nil)
	if err != nil {
		return err
	}
	server.PrintOption = printOption
	return server.WithConn(ctx, s.timeout, use)
}

// listResolvedDatabases returns the databases at which a coordinator has taken its resolver lock.
func listResolvedDatabases(ctx context.Context, conn *sql.Conn) ([]string, error) {
	const numNoDatabase, numNoTable = 1049, 1146
	names, err := queryTexts(ctx, conn, `SELECT schema_name FROM information_schema.schemata
		WHERE `+databaseIDSQL("schema_name")+` IN (SELECT db FROM gavel.resolver)`)
	if n := xabranch.Number(err); n == numNoDatabase || n == numNoTable {
		return nil, nil
	}
	return names, err
}

// databaseIDSQL computes the number under which gavel's tables store a database's name.
func databaseIDSQL(name string) string { return "GREATEST(CRC32(" + name + "), 1)" }

// optInRowSQL follows FROM, and selects the row that makes a database a delegate.
func optInRowSQL(database string) string {
	return "gavel.branch WHERE name = CONCAT('delegate.', " +
		databaseIDSQL(fmt.Sprintf("X'%x'", database)) + ")"
}

func queryTexts(ctx context.Context, conn *sql.Conn, query string, args ...any) ([]string, error) {
	rows, err := conn.QueryContext(ctx, query, args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var all []string
	for rows.Next() {
		var text string
		if err := rows.Scan(&text); err != nil {
			return nil, err
		}
		all = append(all, text)
	}
	return all, rows.Err()
}

// matchAccounts turns each USER into its accounts, whatever their hosts are. A user who cannot see
// all accounts must take an unknown one to be USER@%.
func (s *setup) matchAccounts(d *database, accounts []string, canSeeAll bool) error {
	match := func(name string) (found []string, isKnown bool) {
		found = slices.DeleteFunc(slices.Clone(accounts), func(account string) bool {
			return account != name && !strings.HasPrefix(account, name+"@")
		})
		if len(found) > 0 {
			return found, true
		}
		if !strings.Contains(name, "@") {
			name += "@%"
		}
		return []string{name}, false
	}
	role := d.role
	if strings.HasPrefix(s.role, role+"@") {
		role = s.role
	}
	d.my.finishers, d.hasRole = match(role)
	// The server prefers the account with the most specific host.
	if others, exist := match(d.role); !d.hasRole && exist {
		return exit.Usagef("Give --role with an existing account, or with another user.",
			"resource %s: a new account %s would take logins from %s", d.name, role,
			strings.Join(others, ", "))
	}
	if !canSeeAll && len(s.refs) == 0 && len(d.applications) > 0 && !s.sql {
		return exit.Usagef("Give --resource with an administrator's URL, or use --sql.",
			"resource %s: the coordinator's account cannot grant to applications", d.name)
	}
	var applications []string
	for _, name := range d.applications {
		found, isKnown := match(name)
		if !isKnown && canSeeAll {
			var users []string
			for _, account := range accounts {
				users = append(users, account, account[:strings.LastIndexByte(account, '@')])
			}
			return unknownApplicationError(d, name, users)
		}
		applications = append(applications, found...)
	}
	d.applications = applications
	return nil
}

var createsTable = regexp.MustCompile(`^CREATE TABLE IF NOT EXISTS gavel\.(\w+)`)

// The queries for what an account, in quotes, has. Privileges of its roles do not count, so the
// plan then grants them again.
const (
	finisherGrantsSQL = `SELECT (SELECT COUNT(DISTINCT privilege_type)
			FROM information_schema.schema_privileges WHERE grantee = ? AND table_schema = 'gavel'
			AND privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')) = 4
		AND EXISTS (SELECT 1 FROM information_schema.user_privileges
			WHERE grantee = ? AND privilege_type = 'PROCESS')
		AND EXISTS (SELECT 1 FROM information_schema.schema_privileges
			WHERE grantee = ? AND ? LIKE table_schema)`
	applicationGrantsSQL = `SELECT COUNT(*) = 3 FROM information_schema.table_privileges
		WHERE grantee = ? AND table_schema = 'gavel' AND CONCAT(table_name, ' ', privilege_type)
			IN ('identity SELECT', 'branch SELECT', 'branch INSERT')`
	markerGrantSQL = `SELECT COUNT(*) = 1 FROM information_schema.table_privileges
		WHERE grantee = ? AND table_schema = 'gavel' AND table_name = 'marker'
			AND privilege_type = 'INSERT'`
)

// inspectMySQL compares the server with what [dbsetup.MySQL.Apply] makes. Without canSeeAll, the
// grants of applications cannot be seen, and are left to the administrator.
func inspectMySQL(
	ctx context.Context, conn *sql.Conn, d *database, canSeeAll bool,
) (dbsetup.State, error) {
	existing, err := queryTexts(ctx, conn, `SELECT table_name FROM information_schema.tables
		WHERE table_schema = 'gavel'`)
	if err != nil || len(existing) == 0 || d.hasNamesakes() && len(d.inventory.Own) == 0 {
		return dbsetup.Missing, err
	}
	for _, statement := range xabranch.Schema() {
		m := createsTable.FindStringSubmatch(statement)
		if m != nil && !slices.Contains(existing, m[1]) {
			return dbsetup.Outdated, nil
		}
	}
	accounts := d.my.finishers
	if canSeeAll {
		accounts = slices.Concat(accounts, d.applications)
	}
	for i, account := range accounts {
		quoted, err := dbsetup.QuoteAccount(account)
		if err != nil {
			return dbsetup.LacksGrants, err
		}
		query, args := applicationGrantsSQL, []any{quoted}
		if i < len(d.my.finishers) {
			query, args = finisherGrantsSQL, []any{quoted, quoted, quoted, d.database}
		} else if d.isDelegate {
			query, args = "SELECT ("+query+") AND ("+markerGrantSQL+")", []any{quoted, quoted}
		}
		var hasGrants bool
		err = conn.QueryRowContext(ctx, query, args...).Scan(&hasGrants)
		if err != nil || !hasGrants {
			return dbsetup.LacksGrants, err
		}
	}
	return dbsetup.Current, nil
}

func (s *setup) planMySQL(sec *section, d *database) error {
	server, err := dbsetup.NewMySQL(d.name, d.admin, d.my.finishers, d.applications)
	if err != nil {
		return err
	}
	server.PrintOption = printOption
	if d.isDelegate {
		server.AddMarkerGrants()
	}
	finishers := strings.Join(d.my.finishers, ", ")
	quoted, _ := dbsetup.QuoteAccount(d.my.finishers[0]) // NewMySQL has checked it.
	sec.addComment("A new account is locked. Open it by ALTER USER " + quoted +
		" IDENTIFIED BY '…' ACCOUNT UNLOCK")
	sec.addSQL("CREATE USER IF NOT EXISTS " + quoted + " ACCOUNT LOCK")
	if err := s.keepEndGrantRevoked(sec, d, &server); err != nil {
		return err
	}
	sec.script += server.Script()
	if d.hasRole {
		sec.keep("account " + finishers + ", with its password")
	} else if s.isFirst("role", d.server, d.role) {
		sec.add("create", "account "+finishers+", for the coordinator",
			func(ctx context.Context) error { return s.createAccount(ctx, &server, d, quoted) })
	}
	run := func(ctx context.Context) error {
		// The checks at the end report an optional grant that was refused.
		_, err := server.Apply(ctx, s.timeout)
		return err
	}
	const object = "gavel's tables in the database gavel"
	users := strings.Join(slices.Concat(d.my.finishers, d.applications), ", ")
	switch state := d.my.state; {
	case state == dbsetup.Current:
		sec.keep(object)
	case state == dbsetup.LacksGrants || !s.isFirst("tables", d.server):
		sec.add("grant", "the use of gavel's tables to "+users, run)
	case state == dbsetup.Outdated:
		sec.add("upgrade", object+", with grants to "+users, run)
	default:
		sec.add("create", object+", with grants to "+users, run)
	}
	return nil
}

// accountMarkFile returns the file that records that init created an account, because MariaDB has
// no comments on accounts. It returns "" if the password is not among init's secrets.
func (s *setup) accountMarkFile(d *database) string {
	if !s.isSecret(d.passwordFile) {
		return ""
	}
	return strings.TrimSuffix(d.passwordFile, ".password") + ".created"
}

// createAccount sends a hash to MariaDB, which writes the statement to its binary log as it is.
// MySQL replaces the password there.
func (s *setup) createAccount(
	ctx context.Context, server *dbsetup.MySQL, d *database, quoted string,
) error {
	password, err := s.readPassword(ctx, d.name, d.ref)
	if err != nil {
		return err
	}
	if password == "" {
		return exit.Usagef("Add a password to the URL, or create the account yourself.",
			"resource %s: the URL in %s has no password for the new account %s", d.name, s.file,
			quoted)
	}
	if mark := s.accountMarkFile(d); mark != "" && !exists(mark) {
		if err := createFile(mark, dbsetup.RoleComment+"\n", nil); err != nil {
			return err
		}
	}
	literal := strings.NewReplacer(`\`, `\\`, `'`, `''`).Replace(password)
	return server.WithConn(ctx, s.timeout, func(ctx context.Context, conn *sql.Conn) error {
		if server.Place.MariaDB() {
			const numHashRefused = 1290 // by strict_password_validation
			once := sha1.Sum([]byte(password))
			_, err := conn.ExecContext(ctx, fmt.Sprintf("CREATE USER IF NOT EXISTS %s "+
				"IDENTIFIED BY PASSWORD '*%X'", quoted, sha1.Sum(once[:])))
			if xabranch.Number(err) != numHashRefused {
				return err
			}
		}
		// With NO_BACKSLASH_ESCAPES the literal would be another password.
		if _, err := conn.ExecContext(ctx, "SET SESSION sql_mode = ''"); err != nil {
			return err
		}
		_, err := conn.ExecContext(ctx, fmt.Sprintf(
			"CREATE USER IF NOT EXISTS %s IDENTIFIED BY '%s'", quoted, literal))
		return err
	})
}
