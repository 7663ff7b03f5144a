package initialize

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/internal/postgres/pgstandby"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

const (
	// logRole owns the tables of a log in PostgreSQL. It is not the role of the resources, so a
	// sidecar that has that one cannot decide transactions.
	logRole = "gavel_log"
	// maintenanceDatabase is where the command connects while the log's database is missing.
	maintenanceDatabase = "postgres"
)

// logDatabase is the database of a log in PostgreSQL, as its survey has found it.
type logDatabase struct {
	admin resource.Target
	url   databaseURL
	location
	user string
	// tablesOwner is empty if there are no tables of a log.
	tablesOwner                   string
	exists, isEmpty               bool
	isAdmin, hasRole, hasCreation bool
	publications                  pgserver.Publications
	// status has only the fields about standbys.
	status    pglog.Status
	statusErr error
}

// logFactsSQL takes the role of the log.
const logFactsSQL = `SELECT ` + locationColumns + `, current_setting('server_version_num'),
	pg_is_in_recovery(), session_user,
	(SELECT rolsuper OR rolcreaterole FROM pg_roles WHERE rolname = session_user),
	EXISTS (SELECT FROM pg_roles WHERE rolname = $1),
	(SELECT has_database_privilege(oid, current_database(), 'CREATE') FROM pg_roles
		WHERE rolname = $1),
	(SELECT min(pg_get_userbyid(relowner)) FROM pg_class c JOIN pg_namespace n
		ON n.oid = relnamespace WHERE nspname = 'gavel' AND starts_with(relname, 'log_')),
	NOT EXISTS (SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
		WHERE nspname <> 'information_schema' AND NOT starts_with(nspname, 'pg_'))`

func (l *logDatabase) survey(ctx context.Context) error {
	const codeNoDatabase = "3D000"
	var row []string
	read := func(session *dbsetup.Session) (err error) {
		if row, err = session.QueryRow(ctx, logFactsSQL, logRole); err == nil {
			l.publications, err = pgserver.ReadPublications(ctx, session.Conn)
		}
		if err == nil {
			l.status, l.statusErr = surveyStandbys(ctx, session)
		}
		return err
	}
	err := withSession(ctx, "of the log", l.admin, "", read)
	if l.exists = pgbranch.SQLState(err) != codeNoDatabase; !l.exists {
		err = withSession(ctx, "of the log", l.admin, maintenanceDatabase, read)
	}
	if err != nil {
		return err
	}
	l.location = location{row[0], cmp.Or(l.url.params["dbname"],
		dsn.URL{Path: l.url.database}.Database())}
	l.user, l.isAdmin, l.hasRole, l.isEmpty = row[4], row[5] == "t", row[6] == "t", true
	if l.exists {
		l.hasCreation, l.tablesOwner, l.isEmpty = row[7] == "t", row[8], row[9] == "t"
	}
	return checkServer("the log's database", row[2], row[3] == "t")
}

func surveyStandbys(ctx context.Context, session *dbsetup.Session) (s pglog.Status, err error) {
	row, err := session.QueryRow(ctx, pgstandby.CountSQL)
	if err == nil {
		_, err = fmt.Sscan(strings.Join(row, " "), &s.WaitsForStandby, &s.Standbys,
			&s.SynchronousStandbys)
	}
	return s, err
}

// readLogStatus sets s.logStatus for an existing log, whose declaration --lossless does not change.
func (s *setup) readLogStatus(ctx context.Context, text string) error {
	at, err := logstore.Parse(text)
	if err != nil || !logstore.InPostgres(at) {
		return err
	}
	store, err := place.Connect(ctx, s.src.Getenv, at)
	if err != nil {
		return err
	}
	defer store.Close()
	s.logStatus, err = store.Status(ctx)
	return err
}

// warnOfSwitchover adds doctor's findings about the standbys of the log's server to the plan.
func (s *setup) warnOfSwitchover(sec *section, isNewLog bool) {
	if s.logStatusErr != nil { // The log works without access to the statistics views.
		sec.note("the standby servers were not checked: " + s.logStatusErr.Error())
		return
	}
	declare := s.formatCommand("log", "accept", "--lossless")
	withdraw := s.formatCommand("log", "accept", "--lossless=false")
	if isNewLog && !s.apply {
		declare, withdraw = "add --lossless to this command", "remove --lossless from this command"
	}
	if s.isLossless && !s.logStatus.IsLossless {
		sec.add("warning", "--lossless does not change an existing log; instead, run:\n"+declare,
			nil)
	}
	for _, f := range checkup.CheckLogStandbys(s.logStatus, declare, withdraw) {
		sec.add("warning", f.What+"\nfix: "+f.Fix, nil)
	}
}

// planLogDatabase plans role and database of a log in PostgreSQL, and sets s.set.Data. It returns a
// place at which a log can be looked for now, or "" if the database has none.
func (s *setup) planLogDatabase(ctx context.Context, sec *section) (readableAt string, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	given := s.set.Data
	l, err := s.surveyLogDatabase(ctx, given)
	if err != nil {
		return "", err
	}
	s.logServer, sec.about = l.server, l.url.forRole(l.user).format()
	s.logStatus, s.logStatusErr = l.status, l.statusErr
	s.logStatus.IsLossless = s.isLossless
	isResource := slices.ContainsFunc(s.databases, func(d *database) bool {
		return d.location == l.location
	})
	switch {
	case l.isAdmin && l.user != logRole && l.user == l.tablesOwner:
		return "", exit.Usagef("Give the schema gavel and its objects to the role "+logRole+": "+
			"the coordinator must not log in as an administrator.",
			"the log's tables in database %s belong to the administrator %s", l.database, l.user)
	case l.exists && (l.user == logRole || l.user == l.tablesOwner || !l.isAdmin && !s.sql):
		if !strings.Contains(given, "://") {
			file := s.secretPath("log-database.url")
			s.set.Data = "file:" + file
			s.planSecret(sec, "the URL of role "+l.user, file, l.url.format())
		} else if !maps.Equal(l.url.params, splitURL(given).params) {
			s.set.Data = l.url.format()
		}
		readableAt = given
	case l.tablesOwner != "" && l.tablesOwner != logRole:
		return "", exit.Usagef("Give --data with the URL of that role.",
			"the log's tables in database %s belong to role %s", l.database, l.tablesOwner)
	case isResource:
		return "", exit.Usagef("Name another database in --data, such as gavel. It is created.",
			"the log needs its own database, and %s is a resource", l.database)
	default:
		err = s.planLogRole(ctx, sec, l)
		readableAt = s.set.Data
	}
	if l.tablesOwner == "" {
		readableAt = ""
		if l.exists && l.publications.Names != "" {
			s.plan.refuse(sec, describePublications(l.publications))
		}
	}
	return readableAt, err
}

func (s *setup) surveyLogDatabase(ctx context.Context, given string) (*logDatabase, error) {
	at, err := logstore.Parse(given)
	if err != nil {
		return nil, err
	}
	l := &logDatabase{}
	l.admin.Kind = resource.KindPostgres
	if l.admin.Database, err = logstore.Primary(at, s.src); err != nil {
		return nil, err
	}
	text, err := s.src.Lookup(given)
	if err != nil {
		return nil, err
	}
	if l.url, err = splitURL(text).withInheritedParams(); err != nil {
		return nil, err
	}
	return l, l.survey(ctx)
}

// planLogRole leaves the database to the administrator: one who is no superuser cannot give it
// away.
func (s *setup) planLogRole(ctx context.Context, sec *section, l *logDatabase) error {
	u := l.url.forRole(logRole)
	file := s.secretPath(u.passwordFileName())
	switch {
	case exists(file) || s.sql:
	case !l.hasRole:
		s.planSecret(sec, "a new password for role "+logRole, file, newPassword())
	case s.tryLogRole(ctx, u, l) == nil:
		file = ""
	default:
		return exit.Usagef(fmt.Sprintf("Write it into %s, or give --data with the URL of that "+
			"role.", file), "role %s exists at the log's server, and its password is not known",
			logRole)
	}
	s.set.Data = u.withParam(dsn.PasswordFileParam, file).format()
	sec.addComment(`A new role has no password. Give it one, in psql by \password ` + logRole)
	sec.addSQL(dbsetup.CreateRoleSQL(logRole, "LOGIN"))
	if !l.hasRole {
		sec.add("create", "role "+logRole, func(ctx context.Context) error {
			password, err := dsn.ReadPasswordFile(file)
			if err != nil {
				return err
			}
			return l.execStep(dbsetup.CreateRoleSQL(logRole, loginAttributes(password)))(ctx)
		})
	}
	l.planDatabase(sec)
	return nil
}

// tryLogRole logs in without a password.
func (s *setup) tryLogRole(ctx context.Context, u databaseURL, l *logDatabase) error {
	if !l.exists {
		u = u.withParam("dbname", maintenanceDatabase)
	}
	return s.tryPassword(ctx, u, "")
}

func (l *logDatabase) planDatabase(sec *section) {
	name := pgbranch.QuoteIdentifier(l.database)
	if !l.exists {
		sec.addComment("Outside of a transaction, connected to any database:")
		sec.addSQL("CREATE DATABASE " + name)
		sec.add("create", "database "+l.database, l.execStep("CREATE DATABASE "+name))
	}
	grants := []string{"GRANT CONNECT, CREATE ON DATABASE " + name + " TO " + logRole}
	object := "database " + l.database + " to " + logRole
	if l.isEmpty && l.database != maintenanceDatabase {
		grants = append(grants, "REVOKE CONNECT ON DATABASE "+name+" FROM PUBLIC")
		object += ", and close it to other roles"
	}
	sec.addSQL(grants...)
	if !l.hasCreation {
		sec.add("grant", object, l.execStep(grants...))
	}
}

func (l *logDatabase) execStep(statements ...string) func(context.Context) error {
	database := ""
	if !l.exists {
		database = maintenanceDatabase
	}
	return execStep("of the log", l.admin, database, statements)
}

// isSameLogDatabase reports whether two places in PostgreSQL differ only in their logins.
func (s *setup) isSameLogDatabase(a, b string) bool {
	describe := func(ref string) string {
		text, err := s.src.Lookup(ref)
		if err != nil {
			return ref
		}
		u := splitURL(text)
		return strings.Join([]string{u.hosts, u.database, u.params["host"], u.params["port"],
			u.params["dbname"], u.params["gavel_log"]}, " ")
	}
	return logstore.InPostgres(a) && logstore.InPostgres(b) && describe(a) == describe(b)
}
