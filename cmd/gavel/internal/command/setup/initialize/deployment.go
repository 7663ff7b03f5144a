package initialize

import (
	"context"
	"database/sql"
	"fmt"
	"strconv"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// The id of a log of `gavel dev --resource` has a fixed prefix. Such logs are disposable, and the
// prefix tells their traces in a database from the traces of a deployment. One in 2^28 random ids
// has the prefix.
const (
	developmentPrefix     = 0xde70000
	developmentRandomBits = 32
)

// NewDevelopmentLogID returns a random id for a log that does not claim its databases.
func NewDevelopmentLogID() (txn.LogID, error) {
	id, err := txn.NewLogID()
	return developmentPrefix<<developmentRandomBits | id&(1<<developmentRandomBits-1), err
}

func isDevelopmentLog(id txn.LogID) bool { return id>>developmentRandomBits == developmentPrefix }

// findDeployment returns evidence that a database has a log other than a development log, or "".
// gavel's tables alone are no evidence: a test database gets them from a dump of the schema.
func (s *setup) findDeployment(ctx context.Context, d *database) (evidence string, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	listing, err := listActivity(ctx, d)
	if err != nil {
		return "", fmt.Errorf("resource %s: look for other logs: %w", d.name, err)
	}
	for _, c := range listing.Coordinators {
		if !isDevelopmentLog(c.Log) {
			return fmt.Sprintf("a coordinator of log %s is connected", c.Log), nil
		}
	}
	for _, b := range listing.Branches {
		if !isDevelopmentLog(b.Name.Log) {
			return fmt.Sprintf("its branch %s is prepared", b.Name), nil
		}
	}
	if d.isMySQL() {
		return s.findMySQLDeployment(ctx, d)
	}
	err = withSession(ctx, d.name, d.admin, "", func(session *dbsetup.Session) (err error) {
		evidence, err = findPostgresDeployment(ctx, session, d)
		return err
	})
	return evidence, err
}

// postgresDeploymentSQL returns a recorded log, and the coordinator's role of a set-up that has
// recorded no log. Releases before 0.4.0 recorded no log and marked no role. The parameter is true
// if a publication may have kept init from recording the log.
const postgresDeploymentSQL = `SELECT (SELECT min(log) FROM gavel.witness),
	(SELECT min(rolname) FROM pg_roles WHERE ($1 OR (` + isMarkedSQL + `) IS NOT TRUE)
		AND rolname <> session_user AND NOT rolsuper AND NOT rolcreaterole
		AND oid IN (SELECT grantee FROM pg_class, aclexplode(relacl)
			WHERE pg_class.oid = 'gavel.witness'::regclass AND grantee <> relowner
				AND privilege_type = 'INSERT'))`

func findPostgresDeployment(
	ctx context.Context, session *dbsetup.Session, d *database,
) (evidence string, err error) {
	table, err := pgbranch.LookWitness(ctx, session.Conn)
	if err != nil || !table.Exists {
		return "", err
	}
	if table.Fault != "" {
		return "", &exit.Error{Code: exit.Refused, Data: "Nothing was changed.",
			What: fmt.Sprintf("resource %s cannot be checked for another deployment: %s", d.name,
				table.Fault),
			Do: "Use the URL of a superuser, or of the role that created gavel's tables."}
	}
	row, err := session.QueryRow(ctx, postgresDeploymentSQL,
		strconv.FormatBool(d.pg.effects.publications.Names != ""))
	switch {
	case err != nil:
		return "", err
	case row[0] != "":
		return "the table gavel.witness names its log " + row[0], nil
	case row[1] != "":
		return "its coordinator has the role " + row[1], nil
	}
	return "", nil
}

func (s *setup) findMySQLDeployment(ctx context.Context, d *database) (evidence string, err error) {
	if d.my.state == dbsetup.Missing {
		return "", nil
	}
	err = s.withMySQL(ctx, d, func(ctx context.Context, conn *sql.Conn) error {
		// This call accepts a missing table.
		if used, err := listResolvedDatabases(ctx, conn); err != nil || len(used) == 0 {
			return err
		}
		logs, err := queryTexts(ctx, conn, `SELECT log FROM gavel.resolver
			WHERE db = `+databaseIDSQL("?")+` AND log >> ? <> ?`,
			d.database, developmentRandomBits, developmentPrefix)
		if len(logs) > 0 {
			evidence = "a coordinator has worked at resource " + d.name
		}
		return err
	})
	return evidence, err
}
