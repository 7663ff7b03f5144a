package branchsql

import "strings"

const (
	// identifier matches a name of PostgreSQL or MySQL, with its quotes.
	identifier = `(?:"[^"]+"|\x60[^\x60]+\x60|[^\x00-#%-/:-@\[-^\x60{-\x7f]+)`
	// table matches the name of a table. The group is the name without its schema.
	table = `(?:` + identifier + `\s*\.\s*){0,2}(` + identifier + `)`

	textStart = `(?:^|;)\s*`
	// statementStart also matches before a statement in a WITH clause, in a procedure, or in the
	// literal of an EXECUTE.
	statementStart = `(?:^|[;()'$]|\b(?:BEGIN|ATOMIC|THEN|ELSE|LOOP|ANALYZE)\b)\s*`

	lockPattern = `\bFOR\s+(?:(?:NO\s+)?KEY\s+)?(?:UPDATE|SHARE)\b|` +
		`\bLOCK\s+(?:TABLES?|IN\s+SHARE)\b|` + textStart + `LOCK\s`
	advisoryPattern = `\b(?:pg_(?:try_)?advisory_(xact_)?lock(?:_shared)?|GET_LOCK)"?\s*\(`
	writePattern    = statementStart +
		`(?:UPDATE\s+SET\b|(?:(INSERT|COPY)|UPDATE|DELETE|MERGE|REPLACE|TRUNCATE)\s+` +
		`(?:(?:LOW_PRIORITY|QUICK|IGNORE|INTO|FROM|TABLE|ONLY)\s+){0,4}` + table + `)`
	upsertPattern    = `\b(?:DO|DUPLICATE\s+KEY)\s+UPDATE\b`
	ifNotExists      = `\s+(?:IF\s+NOT\s+EXISTS\s+)?`
	temporaryPattern = `\bCREATE\s+(?:(?:GLOBAL\s+|LOCAL\s+)?TEMP(?:ORARY)?\s+TABLE` + ifNotExists +
		`|TABLE` + ifNotExists + `"?pg_temp"?\.)` + table +
		`(?:[^;]*\bON\s+COMMIT\s+(DROP|DELETE)\b)?`
	constraintsPattern = `\bSET\s+CONSTRAINTS\b`
	settingNamePattern = `\b(?:current_setting|set_config)"?[\s(]+E?'+([\w.]+)'|` + statementStart +
		`(?:SHOW|RESET|SET(?:\s+LOCAL|\s+SESSION)?)\s+"?([\w.]+)`
)

// Helpers returns the patterns and statements that keep the helpers of a branch apart.
// clients/DESIGN.md has the algorithms, and clients/testdata/effects.json has examples.
//
// The patterns follow the rules of [Settings], and ignore case. They search the code of a text,
// which has no comments and only empty literals, unless they say otherwise. The clients compare
// names in lower case and without quotes.
func Helpers() []Constant {
	return []Constant{
		{Name: "DO_PATTERN", Text: textStart + `DO\b`,
			Doc: "Finds PostgreSQL's DO. It has the effect sets, and its literals are code."},
		{Name: "LOCK_PATTERN", Doc: "Finds the effect locks.", Text: lockPattern},
		{Name: "PROCEDURE_PATTERN", Doc: "Finds a CALL, which has the effect locks at MySQL.",
			Text: textStart + `CALL\b`},
		{Name: "ADVISORY_PATTERN", Text: advisoryPattern,
			Doc: "Finds the effect advises. Without the group, the lock belongs to the session."},
		{Name: "WRITE_PATTERN", Text: writePattern,
			Doc: "Finds a write. The first group shows that it only inserts. The second is the " +
				"table."},
		{Name: "UPSERT_PATTERN", Doc: "Finds a clause that gives an INSERT the effect changes.",
			Text: upsertPattern},
		{Name: "TEMPORARY_PATTERN", Text: temporaryPattern,
			Doc: "Finds a new temporary table. The groups are its name, and DROP or DELETE."},
		{Name: "CURSOR_PATTERN", Doc: "Finds the effect cursor. The group is the name.",
			Text: textStart + `DECLARE\s+(` + identifier + `)\s+(?:\w+\s+){0,4}` +
				`CURSOR\s+(?:WITHOUT\s+HOLD\s+)?FOR\b`},
		{Name: "CONSTRAINTS_PATTERN", Doc: "Finds the effect constraints.",
			Text: constraintsPattern},
		{Name: "CONFIGURE_PATTERN",
			Doc: "Finds the effect configures, unless the group is autocommit.",
			Text: textStart +
				`(?:USE\b|SET\s+(?:NAMES|ROLE|CHARSET|CHARACTER)\b|SET\s(?:[^;]*,)?\s*` +
				`(?:SESSION\s+|LOCAL\s+|@@(?:SESSION\.|LOCAL\.)?)?(\w+)\s*:?=)`},
		{Name: "RECALL_PATTERN", Doc: "Finds the effect recalls.",
			Text: `\b(?:currval"?\s*\(|` +
				`(?:lastval|LAST_INSERT_ID|ROW_COUNT|FOUND_ROWS)"?\s*\(\s*\))`},
		{Name: "CLEAR_PATTERN",
			Doc:  "Matches a text that may name a table whose rows are left over.",
			Text: `\s*(?:CREATE|TRUNCATE|DELETE|DROP)\b`},
		{Name: "WORD_PATTERN", Doc: "Finds a name. The second group shows that it is called.",
			Text: `(` + identifier + `)(\s*\()?`},
		{Name: "SETTING_NAME_PATTERN", Text: settingNamePattern,
			Doc: "Finds a setting's name in a whole text, in either group. A final dot marks a " +
				"prefix."},
		{Name: "QUOTED_NAME_PATTERN", Text: `(?:^|["'{,])([A-Z_][\w.]{0,126})`,
			Doc: "Finds a word in a whole text or parameter that may be a setting's name or " +
				"suffix."},

		{Name: "PREPARE_CATALOG_READ", Text: `SET LOCAL jit = off`,
			Doc: "Precedes READ_CATALOG, after BEGIN_READ. UNDO_READ and END_READ follow."},
		{Name: "LIFT_TIMEOUT", Text: `SET LOCAL statement_timeout = 0`,
			Doc: "Precedes READ_CATALOG too. A helper's timeout is meant for its own statements."},
		{Name: "READ_CATALOG", Text: oneLine(readCatalog),
			Doc: "Takes the last version. Returns key, effect and argument; only the version if " +
				"it is the same."},
		{Name: "READ_SETTINGS",
			Doc: "Takes names with spaces between them. Returns names and values.",
			Text: oneLine(`SELECT name, coalesce(pg_catalog.current_setting(name, true), '')
				FROM pg_catalog.unnest(pg_catalog.string_to_array($1, ' ')) AS name`)},
		// A custom setting gets the empty value even if its role has a default. An extension's
		// setting was empty only because the extension was not loaded, so it keeps its default.
		{Name: "RESET_SETTING",
			Doc: "Takes a name as a literal, and empties it. Takes the snapshot.",
			Text: oneLine(`SELECT WHERE CASE WHEN pg_catalog.set_config($1, NULL, true) = ''
				THEN false
				WHEN EXISTS (SELECT FROM pg_catalog.pg_settings WHERE pg_catalog.lower(name) = $1)
				THEN false ELSE pg_catalog.set_config($1, '', true) IS NULL END`)},
		{Name: "LIST_CLEANUP", Text: oneLine(listCleanup),
			Doc: "Takes a JSON array of pairs of effect and name. Returns the statements to run."},
	}
}

func oneLine(sql string) string { return strings.Join(strings.Fields(sql), " ") }

// listCleanup omits the tables and cursors that no longer exist. The statement for "fills" returns
// the table's name if the table has rows.
//
// PostgreSQL has no command that returns constraints to their initial modes. So the statements
// defer all constraints, and then list the immediate ones. A name that is both in one schema stays
// deferred.
const listCleanup = `
	WITH item AS (SELECT DISTINCT e ->> 0 AS effect, e ->> 1 AS name
		FROM pg_catalog.json_array_elements($1::pg_catalog.json) AS e),
	own AS (SELECT effect, name, 'pg_temp.' || pg_catalog.quote_ident(relname) AS path
		FROM item JOIN pg_catalog.pg_class c ON pg_catalog.lower(relname) = name
		WHERE relkind IN ('r', 'p') AND c.oid IN (SELECT objid FROM pg_catalog.pg_depend
			WHERE refclassid = 'pg_catalog.pg_namespace'::pg_catalog.regclass
				AND refobjid = pg_catalog.pg_my_temp_schema()))
	SELECT command FROM (
		SELECT 1, 'CLOSE ' || pg_catalog.quote_ident(c.name) FROM item
			JOIN pg_catalog.pg_cursors c ON pg_catalog.lower(c.name) = item.name
			WHERE effect = 'cursor' AND NOT is_holdable
		UNION ALL SELECT 2, 'SET CONSTRAINTS ALL DEFERRED' FROM item WHERE effect = 'constraints'
		UNION ALL SELECT 3, 'SET CONSTRAINTS ' || pg_catalog.string_agg(path, ', ') || ' IMMEDIATE'
			FROM (SELECT connamespace::pg_catalog.regnamespace || '.' ||
				pg_catalog.quote_ident(conname)
				FROM pg_catalog.pg_constraint
				WHERE condeferrable AND EXISTS (SELECT FROM item WHERE effect = 'constraints')
					AND pg_catalog.has_schema_privilege(connamespace, 'USAGE')
					AND NOT pg_catalog.pg_is_other_temp_schema(connamespace)
				GROUP BY connamespace, conname
				HAVING NOT pg_catalog.bool_or(condeferred)) AS c (path)
		UNION ALL SELECT 4, 'TRUNCATE ' || pg_catalog.string_agg(path, ', ') FROM own
			WHERE effect = 'empties'
		UNION ALL SELECT 5, 'SELECT ' || pg_catalog.quote_literal(name) || ' FROM ' || path
			|| ' LIMIT 1' FROM own WHERE effect = 'fills'
		UNION ALL SELECT 6, 'DROP TABLE ' || pg_catalog.string_agg(path, ', ') || ' CASCADE'
			FROM own
			WHERE effect = 'drops'
	) AS step (number, command) WHERE command IS NOT NULL ORDER BY number`
