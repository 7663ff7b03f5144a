package dbsetup

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// State is how a database compares with the statements of a [Table].
type State int

// The states, from the most work to none.
const (
	// Missing: the table does not exist.
	Missing State = iota
	// Outdated: an object is missing, or a function has the text of another release.
	Outdated
	// LacksGrants: only privileges are missing.
	LacksGrants
	// Current: the statements would change nothing.
	Current
)

// The forms of statements that [Session.Inspect] can compare with the catalogs. All others, such as
// comments, come with the object that they are about.
var (
	createsRelation = regexp.MustCompile(
		`^CREATE (?:TABLE|UNLOGGED TABLE|INDEX|SEQUENCE) IF NOT EXISTS (?:gavel\.)?(\w+)`)
	createsFunction = regexp.MustCompile(
		`(?s)^CREATE OR REPLACE FUNCTION gavel\.(\w+)\((.*?)\).*?\$\$(.*)\$\$$`)
	grantsPrivilege = regexp.MustCompile(
		`(?s)^GRANT ([A-Z, ]+?)(?: \((.*?)\))? ON (?:([A-Z]+) )?(.+?) TO (".*")$`)
)

const schemaOID = `(SELECT oid FROM pg_namespace WHERE nspname = 'gavel')`

// Inspect compares the catalogs with the statements of a table. Every role may call it, and it
// takes no lock on the table. Running the statements again would: CREATE INDEX IF NOT EXISTS waits
// for all prepared branches that have written a row, and new ones wait for it.
func (s *Session) Inspect(
	ctx context.Context, t Table, finisher string, applications []string,
) (State, error) {
	objects, grants := []string{"true"}, []string{"true"}
	for _, statement := range t.Schema(finisher, applications...) {
		if m := createsRelation.FindStringSubmatch(statement); m != nil {
			objects = append(objects, relationOID(m[1])+" IS NOT NULL")
		} else if m := createsFunction.FindStringSubmatch(statement); m != nil {
			// The printed SQL may have been saved with CRLF line endings.
			objects = append(objects, fmt.Sprintf("EXISTS (SELECT FROM pg_proc "+
				"WHERE pronamespace = %s AND proname = '%s' AND replace(prosrc, chr(13), '') = %s)",
				schemaOID, m[1], QuoteLiteral(m[3])))
		} else if m := grantsPrivilege.FindStringSubmatch(statement); m != nil {
			grants = append(grants, grantConditions(m[1], m[2], m[3], m[4], m[5])...)
		}
	}
	row, err := s.QueryRow(ctx, fmt.Sprintf("SELECT %s IS NOT NULL, %s, %s", relationOID(t.Name),
		strings.Join(objects, " AND "), strings.Join(grants, " AND ")))
	if err != nil {
		return Missing, err
	}
	for state, value := range row {
		if value != "t" {
			return State(state), nil
		}
	}
	return Current, nil
}

// grantConditions takes the parts of a GRANT. A condition is NULL if role or object is missing.
func grantConditions(privileges, columns, kind, objects, quotedRole string) (all []string) {
	name := strings.ReplaceAll(quotedRole[1:len(quotedRole)-1], `""`, `"`)
	role := "(SELECT oid FROM pg_roles WHERE rolname = " + QuoteLiteral(name) + ")"
	for privilege := range strings.SplitSeq(privileges, ", ") {
		add := func(function, object string) {
			all = append(all, fmt.Sprintf("has_%s_privilege(%s, %s, '%s')", function, role, object,
				privilege))
		}
		for object := range strings.SplitSeq(objects, ", ") {
			object = strings.TrimPrefix(object, "gavel.")
			switch oid := relationOID(object); {
			case kind == "SCHEMA":
				add("schema", schemaOID)
			case kind == "FUNCTION":
				add("function", functionOID(object))
			case kind == "SEQUENCE":
				add("sequence", oid)
			case columns == "":
				add("table", oid)
			default:
				for column := range strings.SplitSeq(columns, ", ") {
					add("column", fmt.Sprintf("%[1]s, (SELECT attnum FROM pg_attribute "+
						"WHERE attrelid = %[1]s AND attname = '%s')", oid, column))
				}
			}
		}
	}
	return all
}

// relationOID does without to_regclass, which fails for a role that may not use the schema.
func relationOID(name string) string {
	return "(SELECT oid FROM pg_class WHERE relnamespace = " + schemaOID + " AND relname = '" +
		name + "')"
}

func functionOID(name string) string {
	return "(SELECT min(oid) FROM pg_proc WHERE pronamespace = " + schemaOID + " AND proname = '" +
		name + "')"
}

// QuoteLiteral returns a text as a literal of PostgreSQL, whatever the session's settings are.
func QuoteLiteral(text string) string {
	quoted := "'" + strings.ReplaceAll(text, "'", "''") + "'"
	if strings.Contains(text, `\`) {
		return "E" + strings.ReplaceAll(quoted, `\`, `\\`)
	}
	return quoted
}

// RoleComment marks the roles and schemas that `gavel init --remove` may drop. Servers store this
// text, so it must not change.
const RoleComment = "Created by gavel init."

// CreateRoleSQL returns a statement that creates a role with these attributes, unless it exists.
func CreateRoleSQL(role, attributes string) string {
	return BlockSQL(fmt.Sprintf("BEGIN\n"+
		"  IF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = %s) THEN\n"+
		"    CREATE ROLE %s %s;\n    COMMENT ON ROLE %[2]s IS '"+RoleComment+"';\n  END IF;\nEND",
		QuoteLiteral(role), pgbranch.QuoteIdentifier(role), attributes))
}

// BlockSQL returns a DO statement that runs a block of PL/pgSQL.
func BlockSQL(body string) string {
	tag := "$do$"
	for strings.Contains(body, tag) {
		tag = "$o" + tag[1:]
	}
	return "DO " + tag + " " + body + " " + tag
}
