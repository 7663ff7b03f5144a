package initialize

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
)

// roleSQL takes a role, the coordinator's role, and the number of the role's rows in pg_shdepend
// that the plan deletes. Since version 16, the creator of a role is its member with ADMIN OPTION.
const roleSQL = `SELECT ` + isMarkedSQL + `, oid >= to_regrole(quote_ident($2))::oid, CASE
	WHEN (SELECT count(*) FROM pg_shdepend WHERE refobjid = r.oid) > $3::int
		THEN 'it has other privileges or objects at this server'
	WHEN EXISTS (SELECT FROM pg_prepared_xacts WHERE owner = rolname)
		THEN 'it owns prepared transactions'
	WHEN rolname = $2 AND EXISTS (SELECT FROM pg_auth_members
			WHERE roleid = r.oid AND NOT admin_option)
		THEN 'other roles are its members' END
	FROM pg_roles r WHERE rolname = $1`

// memberDatabasesSQL lists the databases in which a role or its members have privileges on a
// schema. The second column is set instead for a session of the role, or of a member that is a
// coordinator.
const memberDatabasesSQL = `WITH members AS (SELECT oid FROM pg_roles
		WHERE NOT rolsuper AND pg_has_role(oid, $1::name, 'MEMBER'))
	SELECT datname, false FROM pg_shdepend JOIN pg_database db ON db.oid = dbid
		WHERE classid = 'pg_namespace'::regclass AND refobjid IN (TABLE members)
	UNION SELECT datname, true FROM pg_stat_activity WHERE usename = $1
		OR usesysid IN (TABLE members) AND starts_with(application_name, 'gavel/')
	ORDER BY 1`

// planRoleRemoval drops the roles of a server in one statement, after all of its tables.
func (r *removal) planRoleRemoval(
	ctx context.Context, session *dbsetup.Session, sec *section, last *database,
) error {
	var roles, quoted, literals []string
	isServerUsed, isShared := false, false
	for _, d := range r.listAtServer(last) {
		for _, role := range []string{d.role, d.ownerRole} {
			if role == "" || !r.isFirst("role", d.server, role) {
				continue
			}
			f, err := r.surveyRole(ctx, session, d, role)
			isShared = isShared || f.isShared
			switch name := pgbranch.QuoteIdentifier(role); {
			case err != nil:
				return err
			case f.use != "":
				isServerUsed = true
				sec.keep("role " + role + ": " + f.use)
				continue
			case f.isFromInit:
				roles, quoted = append(roles, role), append(quoted, name)
				literals = append(literals, dbsetup.QuoteLiteral(role))
			case f.exists:
				keepUnproven(sec, "role "+role, "DROP ROLE "+name)
				continue
			}
			if role == d.role {
				r.isRoleGone[d.accountKey()] = true
			}
		}
	}
	if err := r.planRoleRevocations(ctx, session, sec, last, roles, isShared); err != nil {
		return err
	}
	if len(roles) > 0 {
		guards, err := r.listGrantGuards(ctx, session, last)
		if err != nil {
			return err
		}
		// PostgreSQL lets the owner of a prepared transaction be dropped.
		guards = append(guards, guard{problem: "branches are prepared",
			from: "pg_prepared_xacts WHERE owner IN (" + strings.Join(literals, ", ") + ")"})
		block := guardedSQL(nil, guards, []string{"DROP ROLE " + strings.Join(quoted, ", ")})
		sec.addSQL(block)
		sec.add("drop", "role "+strings.Join(roles, " and role "), last.execStep(block))
	}
	if !isServerUsed {
		keepSlots(sec, last.pg.slots)
	}
	return nil
}

// planRoleRevocations takes memberships and attributes from the roles that are not dropped.
func (r *removal) planRoleRevocations(
	ctx context.Context, session *dbsetup.Session, sec *section, last *database, dropped []string,
	isShared bool,
) error {
	if r.findRemainingLogin(last) != "" {
		return nil
	}
	var statements []string
	for _, d := range r.listAtServer(last) {
		statements = append(statements, r.listUndoing(sec, d, func(a addition) bool {
			return a.database == "" && !slices.Contains(dropped, a.grantee) &&
				!slices.Contains(dropped, a.role)
		})...)
	}
	if len(statements) == 0 {
		return nil
	}
	if isShared {
		sec.keep("init's grants: another database may need them. To revoke them:\n" +
			strings.Join(statements, ";\n") + ";")
		return nil
	}
	guards, err := r.listGrantGuards(ctx, session, last)
	if err != nil {
		return err
	}
	block := guardedSQL(nil, guards, statements)
	sec.addSQL(block)
	sec.add("undo", "init's grants: "+strings.Join(statements, "; "), last.execStep(block))
	return nil
}

// listGrantGuards stops saved SQL if an earlier statement was refused, or if a database was set up
// since the plan. The owner role has no privileges, so PostgreSQL would drop it while it is in use.
func (r *removal) listGrantGuards(
	ctx context.Context, session *dbsetup.Session, last *database,
) (guards []guard, _ error) {
	isGuarded := map[string]bool{}
	for _, d := range r.listAtServer(last) {
		if isGuarded[d.role] {
			continue
		}
		isGuarded[d.role] = true
		grants := "pg_shdepend WHERE classid IN ('pg_class'::regclass, 'pg_proc'::regclass)\n" +
			"      AND refobjid = to_regrole(quote_ident(" + dbsetup.QuoteLiteral(d.role) + "))"
		row, err := session.QueryRow(ctx, "SELECT count(*) - $1::int FROM "+grants,
			strconv.Itoa(r.droppedGrants[d.accountKey()]))
		if err != nil {
			return nil, err
		}
		guards = append(guards, guard{from: grants + " HAVING count(*) > " + row[0],
			problem: "a database of this server still uses the roles"})
	}
	return guards, nil
}

// roleFacts decide whether a role is dropped.
type roleFacts struct {
	exists, isFromInit bool
	// isShared is set if another database may need the role with all of its grants.
	isShared bool
	// use says why the role is still needed, or is empty.
	use string
}

// surveyRole takes the coordinator's role or the owner role of d.
func (r *removal) surveyRole(
	ctx context.Context, session *dbsetup.Session, d *database, role string,
) (roleFacts, error) {
	released := 0
	if role == d.role {
		released = r.releasedUses[d.accountKey()]
	}
	row, err := session.QueryRow(ctx, roleSQL, role, d.role, strconv.Itoa(released))
	if err != nil || row == nil {
		return roleFacts{}, err
	}
	isGenerated, err := r.hasGeneratedPassword(d)
	if err != nil {
		return roleFacts{}, err
	}
	// Earlier releases marked no role. They created the owner role after the coordinator's role.
	isFromRelease := isGenerated && !d.pg.isRoleMarked && row[1] == "t"
	use, err := r.findUseElsewhere(ctx, session, d, role)
	return roleFacts{exists: true, isFromInit: row[0] == "t" || isFromRelease,
		isShared: use != "", use: cmp.Or(use, row[2])}, err
}

// findUseElsewhere describes another database that needs a role, or returns "". The owner role has
// no privileges, so only its members lead to the databases of other installations.
func (r *removal) findUseElsewhere(
	ctx context.Context, session *dbsetup.Session, d *database, role string,
) (string, error) {
	if name := r.findRemainingLogin(d); name != "" {
		return "resource " + name + " may use it", nil
	}
	rows, err := session.Query(ctx, memberDatabasesSQL, role)
	if err != nil {
		return "", err
	}
	for _, row := range rows {
		name, isUsed := row[0], row[1] == "t"
		if r.isRemoved(d, name) {
			continue
		}
		if !isUsed {
			err = withSession(ctx, d.name, d.admin, name, func(other *dbsetup.Session) error {
				c, err := readContents(ctx, other)
				isUsed = len(c.tables) > 0
				return err
			})
		}
		switch {
		case err != nil:
			return "database " + name + " cannot be checked: " + describeServerError(err), nil
		case isUsed:
			return "database " + name + " may use it", nil
		}
	}
	return "", nil
}

// keepSlots never resets the setting. The change would take effect at some later restart, and the
// server would then fail to start if any program had a prepared transaction.
func keepSlots(sec *section, f slotFacts) {
	const setting = pgserver.SlotsSetting
	switch {
	case f.Used > 0:
		sec.keep(fmt.Sprintf("%s: the server has %d prepared transactions, and would not start "+
			"without it", setting, f.Used))
	case f.IsOnCommandLine:
	case f.Max > 0 || f.IsPending:
		sec.keep(setting + ". If no other program prepares transactions, you can reset it:\n" +
			f.Provider.SettingAdvice(setting, ""))
	}
}
