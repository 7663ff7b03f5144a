package branchsql

import "strings"

// toServerPattern returns a literal with a pattern of the clients in the server's dialect. The
// literal has no "$", which marks a parameter in the clients' statements.
func toServerPattern(pattern string) string {
	pattern = strings.NewReplacer(identifier, `(?:"[^"]+"|[\w$]+)`, `\b`, `\y`).Replace(pattern)
	return "E'" + strings.NewReplacer(`\`, `\\`, `'`, `''`, `$`, `\\044`).Replace(pattern) + "'"
}

// findAll is a FROM item with a row m for each match in the column source.
func findAll(pattern string) string {
	return `pg_catalog.regexp_matches(source, ` + toServerPattern(pattern) + `, 'gi') AS m`
}

// toKey converts a name as it is written to the form that the clients compare.
func toKey(name string) string { return `pg_catalog.lower(pg_catalog.btrim(` + name + `, '"'))` }

// sumRows is a number that changes with the rows of a catalog that were created after initdb.
func sumRows(catalog string) string {
	return `(SELECT pg_catalog.sum(xmin::text::bigint + oid::bigint) FROM pg_catalog.` + catalog +
		` WHERE oid >= 16384)`
}

// readCatalog returns these rows, without duplicates:
//
//	key                    effect             argument
//	""                     version            changes with the other rows
//	""                     name               a setting that code reads or sets, or a prefix
//	function, table or *   one of the effects the effect's table, or "session" for advises
//
// A function also has the effects of the functions that it calls, and of the tables that it writes.
// A table has the effects of its triggers. A trigger's locks protect only its own statement, so
// they count as changes. The key * stands for policies, views and defaults, and has only sets.
//
// Deparsing an expression would wait for locks on its tables. So the query searches expressions in
// their stored form, which has a function as its OID, and a literal as its bytes after four bytes
// of length. The OIDs 2077, 2078 and 3294 are those of current_setting and set_config.
var readCatalog = `
	WITH RECURSIVE
	temporary AS (SELECT DISTINCT pg_catalog.lower(relname) AS key FROM pg_catalog.pg_namespace n
		JOIN pg_catalog.pg_depend ON refclassid = n.tableoid AND refobjid = n.oid
		JOIN pg_catalog.pg_class c ON c.oid = objid AND classid = c.tableoid
		WHERE pg_catalog.starts_with(nspname, 'pg_temp_') AND relkind IN ('r', 'p')),
	version AS (SELECT pg_catalog.concat_ws(' ', ` + sumRows("pg_proc") + `, ` +
	sumRows("pg_policy") + `, ` + sumRows("pg_rewrite") + `, ` + sumRows("pg_attrdef") + `, ` +
	sumRows("pg_trigger") + `, (SELECT pg_catalog.sum(pg_catalog.hashtext(key)) FROM temporary), 1)
		AS number),
	routine AS (SELECT pg_catalog.lower(proname) AS key, prosrc, prosqlbody FROM pg_catalog.pg_proc
		WHERE oid >= 16384 AND prolang NOT IN (12, 13)
			AND pronamespace::pg_catalog.regnamespace::text <> 'gavel'),
	tree (key, source) AS (SELECT key, prosqlbody::text FROM routine WHERE prosqlbody IS NOT NULL
		UNION SELECT '*', pg_catalog.concat(polqual, polwithcheck) FROM pg_catalog.pg_policy
		UNION SELECT '*', ev_action::text FROM pg_catalog.pg_rewrite WHERE oid >= 16384
		UNION SELECT '*', adbin::text FROM pg_catalog.pg_attrdef WHERE oid >= 16384),
	code (key, source) AS (
		SELECT key, pg_catalog.regexp_replace(pg_catalog.regexp_replace(prosrc,
			E'--[^\\n]*', ' ', 'g'), '/[*].*?[*]/', ' ', 'g') FROM routine
		UNION SELECT key, proname || '(' FROM tree, ` + findAll(`:funcid (\d+)`) + `
			JOIN pg_catalog.pg_proc ON oid = m[1]::pg_catalog.oid
		UNION SELECT key, 'FOR UPDATE' FROM tree WHERE source ~ ':hasForUpdate true'
		UNION SELECT key, 'UPDATE SET' FROM tree WHERE source ~ ':commandType [245] |:action 2 '),
	edge (key, target, is_trigger) AS MATERIALIZED (
		SELECT key, ` + toKey("m[1]") + `, false FROM code, ` + findAll(`(`+identifier+`)\s*\(`) + `
		UNION SELECT key, ` + toKey("m[2]") + `, false FROM code, ` + findAll(writePattern) + `
		UNION SELECT pg_catalog.lower(relname), pg_catalog.lower(proname), true
			FROM pg_catalog.pg_trigger JOIN pg_catalog.pg_class c ON c.oid = tgrelid
			JOIN pg_catalog.pg_proc p ON p.oid = tgfoid WHERE NOT tgisinternal),
	direct (key, effect, argument) AS (
		SELECT key, 'sets', '' FROM code WHERE source ~* ` +
	toServerPattern(`\bset_config"?\s*\(|`+statementStart+`(?:RE)?SET\s`) + `
		UNION SELECT key, 'locks', '' FROM code WHERE source ~* ` + toServerPattern(lockPattern) + `
		UNION SELECT key, 'constraints', '' FROM code
			WHERE source ~* ` + toServerPattern(constraintsPattern) + `
		UNION SELECT key, 'advises', CASE WHEN m[1] IS NULL THEN 'session' ELSE '' END
			FROM code, ` + findAll(advisoryPattern) + `
		UNION SELECT key, 'changes', '' FROM code, ` + findAll(writePattern) + ` WHERE m[1] IS NULL
		UNION SELECT key, 'changes', '' FROM code
			WHERE source ~* ` + toServerPattern(upsertPattern) + `
		UNION SELECT key, CASE pg_catalog.upper(m[2]) WHEN 'DROP' THEN 'drops'
			WHEN 'DELETE' THEN 'empties' ELSE 'keeps' END, ` + toKey("m[1]") + `
			FROM code, ` + findAll(temporaryPattern) + `
		UNION SELECT key, 'fills', key FROM temporary),
	inherited (key, effect, argument) AS (
		SELECT key COLLATE "C", effect, argument COLLATE "C" FROM direct
		UNION SELECT e.key COLLATE "C",
			CASE WHEN is_trigger AND effect IN ('locks', 'advises') THEN 'changes' ELSE effect END,
			argument FROM inherited i JOIN edge e ON target = i.key COLLATE "C"),
	setting (name) AS (
		SELECT pg_catalog.lower(coalesce(m[1], m[2])) COLLATE "C"
			FROM code, ` + findAll(settingNamePattern) + `
		UNION SELECT pg_catalog.lower(pg_catalog.string_agg(pg_catalog.chr(byte::int), ''
				ORDER BY i))
			FROM (SELECT DISTINCT m[1] AS bytes FROM tree, ` +
	findAll(`:funcid (?:2077|2078|3294) [^[]*\[(?: -?\d+){4} ([-\d ]*) \]`) + `) AS literal,
			pg_catalog.unnest(pg_catalog.string_to_array(bytes, ' ')) WITH ORDINALITY AS b (byte, i)
			WHERE byte::int BETWEEN 1 AND 127 GROUP BY bytes)
	SELECT '', 'version', number FROM version
	UNION ALL SELECT * FROM (
		SELECT key, effect, argument FROM inherited WHERE key <> '*' OR effect = 'sets'
		UNION ALL SELECT '', 'name', name FROM setting
			WHERE name !~ '[^a-z0-9_.]' AND (pg_catalog.strpos(name, '.') > 1 OR name IN (
				SELECT pg_catalog.lower(name) FROM pg_catalog.pg_settings
				WHERE context = 'user' OR name = 'session_replication_role'))
	) AS found WHERE (SELECT number FROM version) <> $1`
