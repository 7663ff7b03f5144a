package initialize

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
)

// schemaContents is what the schema gavel of one database holds.
type schemaContents struct {
	// tables and functions are gavel's, with qualified names. names has their bare names.
	tables, functions, names []string
	// hasChoice is set if the view of the delegate exists.
	hasChoice bool
	// oids has their object identifiers.
	oids []string
	// others describes the remaining objects, such as a log or the user's tables.
	others []string
}

// contentsSQL lists the objects in the schema. A sequence that belongs to a table is left out.
const contentsSQL = `SELECT objid, pg_describe_object(classid, objid, 0), c.relname,
		p.proname, p.proname || '(' || oidvectortypes(p.proargtypes) || ')', relkind
	FROM pg_depend d
	LEFT JOIN pg_class c ON (c.tableoid, c.oid) = (classid, objid) AND relkind IN ('r', 'v')
	LEFT JOIN pg_proc p ON (p.tableoid, p.oid) = (classid, objid)
	WHERE refclassid = 'pg_namespace'::regclass AND refobjid = to_regnamespace('gavel')
		AND NOT EXISTS (SELECT FROM pg_depend o JOIN pg_sequence ON seqrelid = o.objid
			WHERE (o.classid, o.objid) = (d.classid, d.objid) AND o.deptype IN ('a', 'i'))
	ORDER BY 2`

func readContents(ctx context.Context, session *dbsetup.Session) (c schemaContents, err error) {
	found, err := takeInventory(ctx, session, tables())
	if err != nil {
		return c, err
	}
	rows, err := session.Query(ctx, contentsSQL)
	for _, row := range rows {
		oid, description, table := row[0], row[1], row[2]
		switch function, signature := row[3], row[4]; {
		case table == pgserver.ChoiceView && row[5] == "v":
			c.hasChoice, c.names = true, append(c.names, table)
		case slices.Contains(found.Own, table):
			c.tables, c.names = append(c.tables, "gavel."+table), append(c.names, table)
		case slices.Contains(found.Own, signature):
			c.functions = append(c.functions, "gavel."+signature)
			c.names = append(c.names, function)
		default:
			c.others = append(c.others, description)
			continue
		}
		c.oids = append(c.oids, oid)
	}
	return c, err
}

// ownObjectsSQL takes the oids of gavel's tables and functions. It adds their parts, such as row
// types, sequences and constraints.
const ownObjectsSQL = `WITH RECURSIVE own (classid, objid) AS (
		SELECT classid, objid FROM pg_depend
			WHERE refobjid = to_regnamespace('gavel') AND objid = ANY ($1::oid[])
		UNION SELECT d.classid, d.objid FROM pg_depend d JOIN own
			ON (refclassid, refobjid) = (own.classid, own.objid) WHERE deptype IN ('a', 'i')) `

// dependentsSQL also takes a pattern for the names. PostgreSQL records no dependencies of function
// bodies, so a trigger that calls gavel.pg_notify would only fail at its next use.
const dependentsSQL = ownObjectsSQL + `SELECT string_agg(DISTINCT
		pg_describe_object(classid, objid, 0), ', ') FROM (
	SELECT classid, objid FROM pg_depend WHERE (refclassid, refobjid) IN (TABLE own)
	UNION SELECT tableoid, oid FROM pg_proc WHERE prosrc ~* $2
	EXCEPT TABLE own) AS dependents`

// roleUsesSQL also takes a role. It counts the role's rows in pg_shdepend for gavel's objects, the
// schema, the privileges on this database, the grant for restore points, and all objects in this
// database. The grant counts only if the current user can revoke it.
const roleUsesSQL = ownObjectsSQL + `SELECT
		count(*) FILTER (WHERE dbid = db.oid AND (classid, objid) IN (TABLE own)),
		count(*) FILTER (WHERE dbid = db.oid AND classid = 'pg_namespace'::regclass
			AND objid = to_regnamespace('gavel')),
		count(*) FILTER (WHERE (classid, objid) = (db.tableoid, db.oid) AND deptype = 'a'),
		count(*) FILTER (WHERE dbid = db.oid AND deptype = 'a' AND (classid, objid) IN (
			SELECT tableoid, oid FROM pg_proc WHERE pg_has_role(proowner, 'USAGE') AND oid IN (
				'pg_create_restore_point(text)'::regprocedure, 'pg_switch_wal()'::regprocedure))),
		count(*) FILTER (WHERE dbid = db.oid)
	FROM pg_shdepend, pg_database db
	WHERE datname = current_database() AND refobjid = to_regrole(quote_ident($2))`

// schemaMarkSQL returns no row if the schema is missing, and else whether init created it.
const schemaMarkSQL = `SELECT ` + isSchemaMarkedSQL + ` FROM pg_namespace n WHERE nspname = 'gavel'`

func (c schemaContents) oidArray() string { return "{" + strings.Join(c.oids, ",") + "}" }

// guard forbids a removal while a query finds rows. The plan checks each guard, and the transaction
// that drops the tables checks it again.
type guard struct{ from, problem, fix string }

func (r *removal) listGuards(d *database, c schemaContents) []guard {
	guards := []guard{
		{"pg_stat_activity WHERE datname = current_database()\n" +
			"      AND starts_with(application_name, 'gavel/')",
			usedByCoordinator, r.describeDetaching(d)},
		{"pg_prepared_xacts WHERE database = current_database()\n" +
			"      AND gid ~ '^gavel(1|probe)[.]'",
			"branches are prepared", r.describeRecovery()},
	}
	list := "SELECT id, topic, error FROM gavel.message;"
	if d.source == fromSettings {
		list = r.formatCommand("outbox", "ls")
	}
	for _, g := range []guard{
		{"gavel.marker WHERE decision IS NOT NULL",
			"gavel.marker has decisions that other databases may need", markerRemovalFix},
		{"gavel.message", "messages are unsent",
			"Let the coordinator send them. This lists them:\n" + list +
				"\nOr discard them all:\nDELETE FROM gavel.message;"},
		{"gavel.outbox", "notifications are unsent",
			"Let the coordinator send them, or discard them:\nDELETE FROM gavel.outbox;"},
	} {
		if table, _, _ := strings.Cut(g.from, " "); slices.Contains(c.tables, table) {
			guards = append(guards, g)
		}
	}
	return guards
}

// guardedSQL returns one statement that locks the tables, checks the guards and runs the
// statements. It is atomic even in a client that continues after errors.
func guardedSQL(tables []string, guards []guard, statements []string) string {
	body := "BEGIN\n  PERFORM" + strings.TrimPrefix(limitLockWaitSQL, "SELECT") + ";\n"
	if len(tables) > 0 {
		body += "  LOCK TABLE " + strings.Join(tables, ", ") + ";\n"
		// An earlier snapshot would miss the rows that were committed while LOCK waited.
		guards = append(slices.Clip(guards), guard{problem: "run this at READ COMMITTED",
			from: "current_setting('transaction_isolation') AS l WHERE l <> 'read committed'"})
	}
	for _, g := range guards {
		body += fmt.Sprintf("  IF EXISTS (SELECT FROM %s) THEN\n    RAISE '%s';\n  END IF;\n",
			g.from, g.problem)
	}
	return dbsetup.BlockSQL(body + "  " + strings.Join(statements, ";\n  ") + ";\nEND")
}

func (r *removal) planTableRemoval(
	ctx context.Context, session *dbsetup.Session, sec *section, d *database,
) error {
	c, err := readContents(ctx, session)
	if err != nil {
		return err
	}
	mark, err := session.QueryRow(ctx, schemaMarkSQL)
	if err != nil {
		return err
	}
	isFromInit := slices.Contains(mark, "t")
	guards := r.listGuards(d, c)
	if err := r.findObstacles(ctx, session, sec, c, guards); err != nil {
		return err
	}
	statements, err := r.listRevocations(ctx, session, sec, d, c)
	if err != nil {
		return err
	}
	var objects []string
	if len(statements) > 0 {
		objects = append(objects, "init's grants")
	}
	if len(c.tables) > 0 {
		statements = append(statements, "DROP TABLE "+strings.Join(c.tables, ", "))
		objects = append(objects, "the tables "+strings.Join(c.tables, ", "))
	}
	if c.hasChoice {
		statements = append(statements, pgserver.UndoChoiceSQL)
		objects = append(objects, "the choice as the delegate")
	}
	if len(c.functions) > 0 {
		statements = append(statements, "DROP FUNCTION "+strings.Join(c.functions, ", "))
		objects = append(objects, "gavel's functions")
	}
	if isFromInit && len(c.others) == 0 {
		statements = append(statements, "DROP SCHEMA gavel")
		objects = append(objects, "the schema gavel")
	}
	if len(statements) > 0 {
		guards = append(guards, guard{problem: "this SQL is for another database",
			from: "current_database() AS name WHERE name <> " + dbsetup.QuoteLiteral(d.database)})
		block := guardedSQL(c.tables, guards, statements)
		sec.addSQL(block)
		sec.add("drop", strings.Join(objects, "; "), d.execStep(block))
	}
	if len(c.others) > 0 {
		sec.keep("the schema gavel, for " + summarize(c.others))
	} else if mark != nil && !isFromInit {
		keepUnproven(sec, "the schema gavel", "DROP SCHEMA gavel")
	}
	return nil
}

// summarize shortens a long list.
func summarize(names []string) string {
	const shown = 3
	if len(names) <= shown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
}

func (r *removal) findObstacles(
	ctx context.Context, session *dbsetup.Session, sec *section, c schemaContents, guards []guard,
) error {
	for _, g := range guards {
		row, err := session.QueryRow(ctx, "SELECT 1 FROM "+g.from+" LIMIT 1")
		if err != nil {
			return err
		}
		if row != nil {
			r.plan.refuse(sec, g.problem+". "+g.fix)
		}
	}
	if len(c.oids) == 0 {
		return nil
	}
	row, err := session.QueryRow(ctx, dependentsSQL, c.oidArray(),
		`\mgavel"?\."?(`+strings.Join(c.names, "|")+`)\M`)
	if err == nil && row[0] != "" {
		r.refuseDependents(sec, row[0])
	}
	return err
}

func (r *removal) refuseDependents(sec *section, dependents string) {
	r.plan.refuse(sec, "change or drop these objects, which use gavel's objects: "+dependents)
}

// listRevocations returns the statements that undo init's grants in the database. The coordinator's
// role keeps its access if it has other objects there.
func (r *removal) listRevocations(
	ctx context.Context, session *dbsetup.Session, sec *section, d *database, c schemaContents,
) (statements []string, err error) {
	row, err := session.QueryRow(ctx, roleUsesSQL, c.oidArray(), d.role)
	if err != nil {
		return nil, err
	}
	var own, schema, connect, points, all int
	_, err = fmt.Sscan(strings.Join(row, " "), &own, &schema, &connect, &points, &all)
	if err != nil {
		return nil, err
	}
	r.droppedGrants[d.accountKey()] += own
	isGenerated, err := r.hasGeneratedPassword(d)
	if err != nil {
		return nil, err
	}
	isFromInit := isGenerated || d.pg.isRoleMarked
	if !isFromInit {
		points = 0 // A role that existed before may have the grant for another purpose.
	}
	isInUse := all > own+schema+points
	statements = r.listUndoing(sec, d, func(a addition) bool {
		return a.database != "" && (a.grantee != d.role || !isFromInit && !isInUse)
	})
	if isInUse {
		sec.keep("the access of role " + d.role + ": it has other privileges or objects here")
		return statements, nil
	}
	r.releasedUses[d.accountKey()] += all
	if !isFromInit {
		return statements, nil
	}
	r.releasedUses[d.accountKey()] += connect
	from := " FROM " + pgbranch.QuoteIdentifier(d.role)
	if schema > 0 {
		statements = append(statements, "REVOKE ALL ON SCHEMA gavel"+from)
	}
	if points > 0 {
		r.droppedGrants[d.accountKey()] += points
		statements = append(statements,
			"REVOKE ALL ON FUNCTION pg_create_restore_point(text), pg_switch_wal()"+from)
	}
	if connect > 0 {
		statements = append(statements,
			"REVOKE ALL ON DATABASE "+pgbranch.QuoteIdentifier(d.database)+from)
	}
	return statements, nil
}
