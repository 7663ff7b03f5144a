package initialize

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
)

// postgresFacts are what the survey finds at PostgreSQL.
type postgresFacts struct {
	hasOwnerRole, canConnect bool
	// outsiders are the roles that cannot take the owner role yet.
	outsiders []string
	// grantOutsiders and grantAll give the owner role, in the form of the server's version.
	grantOutsiders, grantAll string
	// missingGrants let the coordinator take the applications' roles, if there is no owner role.
	missingGrants []string
	// isRoleMarked is set if the coordinator's role has [dbsetup.RoleComment].
	isRoleMarked bool
	privileges   privilegeFacts
	effects      effectFacts
	// states has an entry for each of [database.listTables].
	states      []dbsetup.State
	slots       slotFacts
	connections connectionFacts
}

// table is a group of gavel's tables, with its name in the plan.
type table struct {
	dbsetup.Table
	label string
}

func tables() []table {
	return []table{{dbsetup.Fence(), "fence"}, {dbsetup.Markers(), "markers"},
		{dbsetup.Outbox(), "outbox"}, {dbsetup.Witness(), "witness"},
		{dbsetup.Watched(), serializable}}
}

// serializable names the unlogged table that only applications use.
const serializable = "serializable"

// listTables returns the tables that this run sets up.
func (d *database) listTables() []table {
	return slices.DeleteFunc(tables(), func(t table) bool {
		return t.label == serializable && len(d.applications) == 0
	})
}

func takeInventory(
	ctx context.Context, session *dbsetup.Session, some []table,
) (dbsetup.Inventory, error) {
	var all []dbsetup.Table
	for _, t := range some {
		all = append(all, t.Table)
	}
	return session.TakeInventory(ctx, all...)
}

// withOnlyGrants leaves out the statements that lock a table, even if they change nothing.
func (t table) withOnlyGrants() table {
	schema := t.Schema
	t.Schema = func(finisher string, applications ...string) []string {
		return slices.DeleteFunc(schema(finisher, applications...),
			func(statement string) bool { return !strings.HasPrefix(statement, "GRANT ") })
	}
	return t
}

// withMarkedSchema creates a missing schema in the same transaction as the table.
func (t table) withMarkedSchema() table {
	schema := t.Schema
	t.Schema = func(finisher string, applications ...string) []string {
		return append([]string{createSchemaSQL}, schema(finisher, applications...)...)
	}
	return t
}

const locationColumns = `(SELECT system_identifier FROM pg_control_system()) || ' ' ||
	extract(epoch FROM pg_postmaster_start_time()), current_database()`

// parseSystemID returns the system identifier in the first of locationColumns.
func parseSystemID(server string) string {
	id, _, _ := strings.Cut(server, " ")
	return id
}

// factsSQL takes the coordinator's role and the owner role. Every role may run it.
const factsSQL = `SELECT ` + locationColumns + `, current_setting('server_version_num'),
	pg_is_in_recovery(), EXISTS (SELECT FROM pg_roles WHERE rolname = $1),
	EXISTS (SELECT FROM pg_roles WHERE rolname = $2),
	has_database_privilege(coalesce((SELECT rolname FROM pg_roles WHERE rolname = $1), 'public'),
		current_database(), 'CONNECT'),
	(SELECT ` + isMarkedSQL + ` FROM pg_roles WHERE rolname = $1), ` + pgserver.IsChosenSQL

// isMarkedSQL is a condition on a row of pg_roles.
const isMarkedSQL = `shobj_description(oid, 'pg_authid') = '` + dbsetup.RoleComment + `'`

// isSchemaMarkedSQL is a condition on the row n of pg_namespace.
const isSchemaMarkedSQL = `obj_description(n.oid, 'pg_namespace') = '` + dbsetup.RoleComment + `'`

// createSchemaSQL marks a new schema like a new role.
const createSchemaSQL = `DO $do$ BEGIN
  IF to_regnamespace('gavel') IS NULL THEN
    CREATE SCHEMA gavel;
    COMMENT ON SCHEMA gavel IS '` + dbsetup.RoleComment + `';
  END IF;
END $do$`

// memberSQL returns no row if the first role is missing, and else whether it can take the second.
const memberSQL = `SELECT pg_has_role(oid, (SELECT oid FROM pg_roles WHERE rolname = $2),
		` + pgserver.SetRolePrivilege + `)
	FROM pg_roles WHERE rolname = $1`

// withSession calls use with a session at the database of t, or at another one of its server.
func withSession(
	ctx context.Context, name string, t resource.Target, database string,
	use func(*dbsetup.Session) error,
) error {
	session, err := dbsetup.Connect(ctx, name, t, database)
	if err != nil {
		return err
	}
	defer session.Close(ctx)
	session.PrintOption = printOption
	return use(session)
}

func locatePostgres(ctx context.Context, t resource.Target) (found location, err error) {
	err = withSession(ctx, "", t, "", func(session *dbsetup.Session) error {
		row, err := session.QueryRow(ctx, "SELECT "+locationColumns)
		if err == nil {
			found = location{row[0], row[1]}
		}
		return err
	})
	return found, err
}

func (s *setup) surveyPostgres(ctx context.Context, d *database) error {
	return withSession(ctx, d.name, d.admin, "", func(session *dbsetup.Session) error {
		row, err := session.QueryRow(ctx, factsSQL, d.role, d.ownerRole)
		if err != nil {
			return err
		}
		version, _, _ := strings.Cut(session.Conn.ParameterStatus("server_version"), " ")
		d.location, d.version = location{row[0], row[1]}, "PostgreSQL "+version
		if err := checkServer("resource "+d.name, row[2], row[3] == "t"); err != nil {
			return err
		}
		d.hasRole, d.isDelegate = row[4] == "t", row[8] == "t"
		d.pg = &postgresFacts{hasOwnerRole: row[5] == "t", canConnect: row[6] == "t",
			isRoleMarked: row[7] == "t"}
		if err := surveyMembers(ctx, session, d); err != nil {
			return err
		}
		if err := surveyTables(ctx, session, d); err != nil {
			return err
		}
		if d.pg.slots, err = surveySlots(ctx, session); err != nil {
			return err
		}
		if d.pg.connections, err = surveyConnections(ctx, session, d); err != nil {
			return err
		}
		if d.pg.privileges, err = surveyPrivileges(ctx, session, d); err != nil {
			return err
		}
		if d.pg.effects, err = surveyEffects(ctx, session, d); err != nil {
			return err
		}
		return s.checkCanCreateRole(d)
	})
}

func surveyTables(ctx context.Context, session *dbsetup.Session, d *database) (err error) {
	if d.inventory, err = takeInventory(ctx, session, d.listTables()); err != nil {
		return err
	}
	for _, t := range d.listTables() {
		state := dbsetup.Missing
		if !slices.Contains(d.inventory.Namesakes, t.Name) {
			if state, err = session.Inspect(ctx, t.Table, d.role, d.applications); err != nil {
				return err
			}
		}
		d.pg.states = append(d.pg.states, state)
	}
	return nil
}

func checkServer(subject, versionNum string, isStandby bool) error {
	e := &exit.Error{Code: exit.Refused, Data: "Nothing was changed."}
	switch n, _ := strconv.Atoi(versionNum); {
	case n < pgserver.MinVersion:
		e.What = fmt.Sprintf("%s: PostgreSQL %d is not supported", subject, n/10_000)
		e.Do = "Upgrade to PostgreSQL 14 or newer."
	case isStandby:
		e.What, e.Do = subject+": the server is a standby", "Give the URL of the primary."
	default:
		return nil
	}
	return e
}

// surveyMembers finds the applications' roles, and those that lack the owner role.
func surveyMembers(ctx context.Context, session *dbsetup.Session, d *database) error {
	members := append([]string{d.role}, d.applications...)
	for i, role := range members {
		row, err := session.QueryRow(ctx, memberSQL, role, d.ownerRole)
		user, _, hasHost := strings.Cut(role, "@")
		if err == nil && row == nil && hasHost && i > 0 {
			// One --application can name an account of MariaDB and a role of PostgreSQL.
			role, members[i] = user, user
			row, err = session.QueryRow(ctx, memberSQL, role, d.ownerRole)
		}
		switch {
		case err != nil:
			return err
		case row == nil && role != d.role:
			known, err := session.QueryRow(ctx, `SELECT string_agg(rolname, E'\n') FROM pg_roles
				WHERE rolcanlogin`)
			if err != nil {
				return err
			}
			return unknownApplicationError(d, role, strings.Split(known[0], "\n"))
		case (row == nil || row[0] != "t") && !slices.Contains(d.pg.outsiders, role):
			d.pg.outsiders = append(d.pg.outsiders, role)
		}
	}
	d.applications = members[1:]
	if d.ownerRole == "" {
		return surveyApplicationRoles(ctx, session, d)
	}
	d.pg.grantOutsiders = pgbranch.Grant(session.Conn, d.ownerRole, d.pg.outsiders...)
	d.pg.grantAll = pgbranch.Grant(session.Conn, d.ownerRole, members...)
	return nil
}

// surveyApplicationRoles is for settings without an owner role. Branches then belong to the
// applications, and the coordinator must take their roles.
func surveyApplicationRoles(ctx context.Context, session *dbsetup.Session, d *database) error {
	for _, role := range d.applications {
		row, err := session.QueryRow(ctx, memberSQL, d.role, role)
		if err != nil {
			return err
		}
		if row == nil || row[0] != "t" {
			d.pg.missingGrants = append(d.pg.missingGrants,
				pgbranch.Grant(session.Conn, role, d.role))
		}
	}
	return nil
}

func (s *setup) planPostgres(ctx context.Context, sec *section, d *database) error {
	s.planRoles(sec, d)
	if err := s.planReplication(ctx, sec, d); err != nil {
		return err
	}
	s.planTables(sec, d)
	s.planSlots(sec, d)
	s.planEffects(sec, d)
	s.planReserve(sec, d)
	if !d.isSetUp() && s.isFirst("restore points", d.role) {
		sec.note("to allow gavel snapshot --restore-point, run in each PostgreSQL database:\n" +
			dbsetup.RestorePointGrant(d.role))
	}
	return nil
}

// execStep returns a step that runs statements as the administrator, in one transaction.
func (d *database) execStep(statements ...string) func(context.Context) error {
	return execStep(d.name, d.admin, "", statements)
}

func execStep(
	name string, admin resource.Target, database string, statements []string,
) func(context.Context) error {
	return func(ctx context.Context) error {
		return withSession(ctx, name, admin, database, func(session *dbsetup.Session) error {
			return session.Exec(ctx, statements...)
		})
	}
}

func (s *setup) planRoles(sec *section, d *database) {
	sec.addComment(`A new role has no password. Give it one, in psql by \password ` + d.role)
	sec.addSQL(dbsetup.CreateRoleSQL(d.role, "LOGIN"))
	if d.hasRole {
		sec.keep("role " + d.role + ", with its password")
	} else if s.isFirst("role", d.server, d.role) {
		sec.add("create", "role "+d.role+", for the coordinator", func(ctx context.Context) error {
			password, err := s.readPassword(ctx, d.name, d.ref)
			if err != nil {
				return err
			}
			return d.execStep(dbsetup.CreateRoleSQL(d.role, loginAttributes(password)))(ctx)
		})
	}
	if d.ownerRole != "" {
		create := dbsetup.CreateRoleSQL(d.ownerRole, "NOLOGIN")
		sec.addSQL(create, d.pg.grantAll)
		if !d.pg.hasOwnerRole && s.isFirst("role", d.server, d.ownerRole) {
			sec.add("create", "role "+d.ownerRole+", which owns prepared branches",
				d.execStep(create))
		}
		if len(d.pg.outsiders) > 0 && s.isFirst(d.server, d.pg.grantOutsiders) {
			s.checkAdminOption(sec, d)
			sec.add("grant", d.ownerRole+" to "+strings.Join(d.pg.outsiders, ", "),
				d.execStep(d.pg.grantOutsiders))
		}
	}
	for _, grant := range d.pg.missingGrants {
		s.plan.tasks = append(s.plan.tasks, "Add "+ownerRoleParam+"="+defaultOwnerRole+" to the "+
			"URL of "+d.name+" in the settings, and run this again. Or give the coordinator all "+
			"rights of the application:\n"+grant)
	}
	if !d.pg.canConnect {
		grant := "GRANT CONNECT ON DATABASE " + pgbranch.QuoteIdentifier(d.database) + " TO " +
			pgbranch.QuoteIdentifier(d.role)
		sec.addSQL(grant)
		sec.add("grant", "CONNECT to "+d.role, d.execStep(grant))
	}
}

// limitLockWaitSQL keeps applications from queueing for long after an upgrade that waits for a
// prepared branch.
const limitLockWaitSQL = `SELECT set_config('lock_timeout', '5s', false)
	WHERE current_setting('lock_timeout') = '0'`

// planTables has one step for all tables of the same state.
func (s *setup) planTables(sec *section, d *database) {
	byState := map[dbsetup.State][]table{}
	sec.addSQL(createSchemaSQL)
	for i, t := range d.listTables() {
		sec.addSQL(t.Schema(d.role, d.applications...)...)
		if d.pg.states[i] == dbsetup.LacksGrants {
			t = t.withOnlyGrants()
		}
		byState[d.pg.states[i]] = append(byState[d.pg.states[i]], t)
	}
	for state := dbsetup.Missing; state <= dbsetup.Current; state++ {
		var names []string
		for _, t := range byState[state] {
			names = append(names, t.label)
		}
		object := "gavel's tables: " + strings.Join(names, ", ")
		run := func(ctx context.Context) error { return d.applyTables(ctx, byState[state]) }
		switch {
		case len(names) == 0:
		case state == dbsetup.Missing:
			sec.add("create", object, run)
		case state == dbsetup.Outdated:
			sec.add("upgrade", object, run)
		case state == dbsetup.LacksGrants:
			sec.add("grant", "the use of "+object, run)
		default:
			sec.keep(object)
		}
		if slices.Contains(names, serializable) && state != dbsetup.Missing &&
			state != dbsetup.Current {
			sec.note("this grants gavel.insert_mark to " + strings.Join(d.applications, ", ") +
				", and gavel.validate_marks to " + d.role)
		}
	}
}

func (d *database) applyTables(ctx context.Context, all []table) error {
	return withSession(ctx, d.name, d.admin, "", func(session *dbsetup.Session) error {
		err := session.Exec(ctx, limitLockWaitSQL)
		for _, t := range all {
			if err == nil {
				err = session.Apply(ctx, t.withMarkedSchema().Table, d.role, d.applications)
			}
		}
		return err
	})
}
