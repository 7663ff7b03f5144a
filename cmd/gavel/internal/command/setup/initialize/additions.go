package initialize

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
)

// addition is a grant or database that init adds if it is missing. The server cannot show whether
// init or the user added it, so init records its own additions in a file. A removal only looks up
// lines in that file, and never runs them.
type addition struct {
	// undo is the statement that removes the addition. Files store it, so it must not change.
	undo string
	// database is empty if the addition applies to the whole server.
	database string
	// grantee is a role or account. role is the granted role of a membership.
	grantee, role string
}

const (
	additionsFile   = "added-by-init"
	dropDatabaseSQL = "DROP DATABASE gavel"
)

// postgresAdditionsSQL takes the coordinator's role and the owner role. It omits the grants of
// marked roles and of a marked schema, which are dropped with those objects. Since version 16, a
// membership must be revoked in the name of its grantor.
const postgresAdditionsSQL = `WITH roles AS (SELECT * FROM pg_roles
		WHERE (` + isMarkedSQL + `) IS NOT TRUE)
	SELECT format('ALTER ROLE %I NOREPLICATION', rolname), '', rolname, '' FROM roles
		WHERE rolname = $1 AND rolreplication AND NOT rolsuper
	UNION SELECT format('REVOKE %I FROM %I', g.rolname, r.rolname) ||
			CASE WHEN current_setting('server_version_num')::int < 160000 THEN ''
			ELSE ' GRANTED BY ' || grantor::regrole END, '', r.rolname, g.rolname
		FROM pg_auth_members JOIN roles g ON g.oid = roleid JOIN roles r ON r.oid = member
		WHERE NOT admin_option
			AND (g.rolname = $2 OR g.rolname = 'rds_replication' AND r.rolname = $1)
	UNION SELECT format('REVOKE CONNECT ON DATABASE %I FROM %I', datname, rolname),
			datname, rolname, ''
		FROM pg_database, aclexplode(datacl) JOIN roles ON oid = grantee
		WHERE datname = current_database() AND rolname = $1 AND grantee <> datdba
			AND privilege_type = 'CONNECT'
	UNION SELECT format('REVOKE USAGE ON SCHEMA gavel FROM %I', rolname),
			current_database(), rolname, ''
		FROM pg_namespace n, aclexplode(nspacl) JOIN roles ON oid = grantee
		WHERE nspname = 'gavel' AND grantee <> nspowner AND privilege_type = 'USAGE'
			AND (` + isSchemaMarkedSQL + `) IS NOT TRUE
	ORDER BY 1`

// mysqlAdditionsSQL takes a database and a quoted account. Each row is a REVOKE.
const mysqlAdditionsSQL = `SELECT CONCAT('REVOKE ', privilege_type, ' ON ', target, ' FROM ',
		grantee) FROM (
	SELECT grantee, privilege_type, '*.*' AS target FROM information_schema.user_privileges
		WHERE privilege_type IN ('PROCESS', 'XA_RECOVER_ADMIN', 'CONNECTION ADMIN',
			'CONNECTION_ADMIN', 'BINLOG MONITOR', 'REPLICATION CLIENT')
	UNION SELECT grantee, privilege_type,
			` + "CONCAT('`', REPLACE(table_schema, '`', '``'), '`.*')" + `
		FROM information_schema.schema_privileges
		WHERE table_schema = 'gavel' AND privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
			OR REPLACE(table_schema, CHAR(92 USING ascii), '') = ? AND privilege_type = 'SHOW VIEW'
	UNION SELECT grantee, privilege_type, CONCAT('performance_schema.', table_name)
		FROM information_schema.table_privileges WHERE table_schema = 'performance_schema'
			AND table_name IN ('data_lock_waits', 'data_locks') AND privilege_type = 'SELECT'
	) AS grants WHERE grantee = ? ORDER BY 1`

// listAdditions returns the additions that exist now, whatever their origin.
func (s *setup) listAdditions(ctx context.Context, d *database) (all []addition, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	if d.pg == nil {
		err = s.withMySQL(ctx, d, func(ctx context.Context, conn *sql.Conn) (err error) {
			all, err = listMySQLAdditions(ctx, conn, d)
			return err
		})
		return all, err
	}
	err = withSession(ctx, d.name, d.admin, "", func(session *dbsetup.Session) error {
		rows, err := session.Query(ctx, postgresAdditionsSQL, d.role, d.ownerRole)
		for _, row := range rows {
			all = append(all, addition{row[0], row[1], row[2], row[3]})
		}
		return err
	})
	return all, err
}

func listMySQLAdditions(
	ctx context.Context, conn *sql.Conn, d *database,
) (all []addition, _ error) {
	for _, account := range d.my.finishers {
		quoted, err := dbsetup.QuoteAccount(account)
		if err != nil {
			return nil, err
		}
		statements, err := queryTexts(ctx, conn, mysqlAdditionsSQL, d.database, quoted)
		if err != nil {
			return nil, err
		}
		for _, undo := range statements {
			a := addition{undo: undo, grantee: account}
			if strings.HasPrefix(undo, "REVOKE SHOW VIEW ") {
				a.database = d.database
			}
			all = append(all, a)
		}
	}
	found, err := queryTexts(ctx, conn, "SHOW DATABASES LIKE 'gavel'")
	if len(found) > 0 {
		all = append(all, addition{undo: dropDatabaseSQL})
	}
	return all, err
}

// formatScope returns how the file's lines about a database start, or about the server for "".
func (d *database) formatScope(database string) string {
	server := d.url.server()
	if d.hasSidecar() {
		server = d.name
	}
	return fmt.Sprintf("%q %q ", server, database)
}

func (d *database) formatAddition(a addition) string {
	return fmt.Sprintf("%s%q\n", d.formatScope(a.database), a.undo)
}

func (s *setup) readAdditions() ([]string, error) {
	text, err := os.ReadFile(s.secretPath(additionsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return slices.Collect(strings.Lines(string(text))), err
}

func (s *setup) writeAdditions(lines []string) error {
	path := s.secretPath(additionsFile)
	if len(lines) == 0 {
		return os.Remove(path)
	}
	if err := s.makeSecretsDir(); err != nil {
		return err
	}
	slices.Sort(lines)
	return publishFile(path, strings.Join(slices.Compact(lines), ""), nil, os.Rename)
}

// recordAdditions records the additions that have appeared since the survey. If init is killed
// before that, a removal takes them for the user's, and prints their statements.
func (s *setup) recordAdditions(ctx context.Context, d *database) error {
	isGenerated, err := s.hasGeneratedPassword(d)
	if err != nil {
		return err
	}
	now, err := s.listAdditions(ctx, d)
	if err != nil {
		return err
	}
	var added []string
	for _, a := range now {
		// A role from an earlier release has no mark, but its grants are dropped with the role.
		isInitRole := d.pg != nil && isGenerated && a.grantee == d.role
		if !isInitRole && !slices.Contains(d.additions, a) {
			added = append(added, d.formatAddition(a))
		}
	}
	isNeeded, err := s.needsReplicationRecord(ctx, d)
	if isNeeded {
		added = append(added, d.formatAddition(d.replicationRecord()))
	}
	if err != nil || len(added) == 0 {
		return err
	}
	lines, err := s.readAdditions()
	if err != nil {
		return err
	}
	return s.writeAdditions(append(lines, added...))
}

func (r *removal) isRecorded(d *database, a addition) bool {
	return slices.ContainsFunc(r.listAtServer(d), func(other *database) bool {
		return slices.Contains(r.recorded, other.formatAddition(a))
	})
}

// listUndoing returns the statements for the selected grants that init has made. For the other
// selected grants, it adds the statements to the plan as advice.
func (r *removal) listUndoing(
	sec *section, d *database, isSelected func(addition) bool,
) (statements []string) {
	unproven := ""
	for _, a := range d.additions {
		switch {
		case !isSelected(a) || !r.isFirst("undo", d.server, a.database, a.undo):
		case r.isRecorded(d, a):
			statements = append(statements, a.undo)
		default:
			unproven += "\n" + a.undo + ";"
		}
	}
	if unproven != "" {
		sec.keep("grants: nothing shows that init made them. To revoke them:" + unproven)
	}
	return statements
}

// planForgetting deletes the lines of removed databases, and of servers without remaining
// resources. The user may later make the same grants.
func (r *removal) planForgetting(sec *section) {
	lines := slices.Clone(r.recorded)
	for _, d := range r.databases {
		isServerUsed := false
		for _, u := range r.remaining {
			isServerUsed = isServerUsed || u.server() == d.url.server()
		}
		lines = slices.DeleteFunc(lines, func(line string) bool {
			return strings.HasPrefix(line, d.formatScope(d.database)) ||
				!isServerUsed && strings.HasPrefix(line, d.formatScope(""))
		})
	}
	if len(lines) < len(r.recorded) {
		sec.add("remove", "the entries of these resources in "+r.secretPath(additionsFile),
			func(context.Context) error { return r.writeAdditions(lines) })
	}
}
