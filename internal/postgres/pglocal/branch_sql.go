// Code generated from internal/postgres/branchsql. DO NOT EDIT.

package pglocal

// Matches SET or RESET. The groups are LOCAL and the name.
const setPattern = "" +
	"(?:RE)?SET\\b\\s*(?:(LOCAL)\\b\\s*)?(?:SESSION\\b\\s*){0,2}(TIME\\s+ZONE|XML\\s+OPTION|(?:\"[^\"]+\"|[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+)(?:\\s*\\.\\s*(?:\"[^\"]+\"|[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+)){0,15})"

// Matches a rollback to a savepoint.
const rollbackToPattern = "" +
	"ROLLBACK(?:\\s+\\w+)?\\s+TO\\b"

// Matches a simple argument. The groups are a string, a word and the n of $n.
const argumentPattern = "" +
	"[\\s(]*(?:CAST[\\s(]+)?(?:(?:E?'|\\$\\w*\\$)([^'$\\\\]*)(?:'|\\$\\w*\\$)|(TRUE|FALSE|NULL|[01])|\\$(\\d{1,5}))[\\s)]*(?:(?:::|AS\\b)[\\w\\s.\":()]*)?$"

// Matches a value of is_local that is false or null.
const falsePattern = "" +
	"\\s*(?:[fn0]|of)"

// Matches a name that the clients leave alone.
const ignoredSettingPattern = "" +
	"gavel\\.|(?:transaction(?:_\\w+)?|characteristics|constraints|seed|temp_buffers)$"

// Matches a setting for which SET quotes each literal.
const listSettingPattern = "" +
	"(?:search_path|temp_tablespaces|(?:local|session)_preload_libraries)$"

// Finds an item of such a list. The group is in quotes.
const listItemPattern = "" +
	"\"((?:[^\"]|\"\")*)\"|[^\\s,]+"

// Keeps a failed SHOW_SETTING from failing the transaction.
const beginRead = "" +
	"SAVEPOINT gavel_setting"

// Lets SHOW_SETTING read a custom setting without a value.
const defineSetting = "" +
	"SET LOCAL $1 TO DEFAULT"

// Follows DEFINE_SETTING, and an error after BEGIN_READ.
const undoRead = "" +
	"ROLLBACK TO SAVEPOINT gavel_setting"

// Returns the value of a setting.
const showSetting = "" +
	"SHOW $1"

// Matches the SQLSTATE of an invalid, unknown or forbidden name of a setting.
const unreadableStatePattern = "" +
	"42602|42704|42501"

// Ends BEGIN_READ.
const endRead = "" +
	"RELEASE SAVEPOINT gavel_setting"

// Takes a name, and a literal or a list of literals.
const writeSetting = "" +
	"SET LOCAL $1 = $2"

// Finds PostgreSQL's DO. It has the effect sets, and its literals are code.
const doPattern = "" +
	"(?:^|;)\\s*DO\\b"

// Finds the effect locks.
const lockPattern = "" +
	"\\bFOR\\s+(?:(?:NO\\s+)?KEY\\s+)?(?:UPDATE|SHARE)\\b|\\bLOCK\\s+(?:TABLES?|IN\\s+SHARE)\\b|(?:^|;)\\s*LOCK\\s"

// Finds a CALL, which has the effect locks at MySQL.
const procedurePattern = "" +
	"(?:^|;)\\s*CALL\\b"

// Finds the effect advises. Without the group, the lock belongs to the session.
const advisoryPattern = "" +
	"\\b(?:pg_(?:try_)?advisory_(xact_)?lock(?:_shared)?|GET_LOCK)\"?\\s*\\("

// Finds a write. The first group shows that it only inserts. The second is the table.
const writePattern = "" +
	"(?:^|[;()'$]|\\b(?:BEGIN|ATOMIC|THEN|ELSE|LOOP|ANALYZE)\\b)\\s*(?:UPDATE\\s+SET\\b|(?:(INSERT|COPY)|UPDATE|DELETE|MERGE|REPLACE|TRUNCATE)\\s+(?:(?:LOW_PRIORITY|QUICK|IGNORE|INTO|FROM|TABLE|ONLY)\\s+){0,4}(?:(?:\"[^\"]+\"|\\x60[^\\x60]+\\x60|[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+)\\s*\\.\\s*){0,2}((?:\"[^\"]+\"|\\x60[^\\x60]+\\x60|[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+)))"

// Finds a clause that gives an INSERT the effect changes.
const upsertPattern = "" +
	"\\b(?:DO|DUPLICATE\\s+KEY)\\s+UPDATE\\b"

// Finds a new temporary table. The groups are its name, and DROP or DELETE.
const temporaryPattern = "" +
	"\\bCREATE\\s+(?:(?:GLOBAL\\s+|LOCAL\\s+)?TEMP(?:ORARY)?\\s+TABLE\\s+(?:IF\\s+NOT\\s+EXISTS\\s+)?|TABLE\\s+(?:IF\\s+NOT\\s+EXISTS\\s+)?\"?pg_temp\"?\\.)(?:(?:\"[^\"]+\"|\\x60[^\\x60]+\\x60|[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+)\\s*\\.\\s*){0,2}((?:\"[^\"]+\"|\\x60[^\\x60]+\\x60|[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+))(?:[^;]*\\bON\\s+COMMIT\\s+(DROP|DELETE)\\b)?"

// Finds the effect cursor. The group is the name.
const cursorPattern = "" +
	"(?:^|;)\\s*DECLARE\\s+((?:\"[^\"]+\"|\\x60[^\\x60]+\\x60|[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+))\\s+(?:\\w+\\s+){0,4}CURSOR\\s+(?:WITHOUT\\s+HOLD\\s+)?FOR\\b"

// Finds the effect constraints.
const constraintsPattern = "" +
	"\\bSET\\s+CONSTRAINTS\\b"

// Finds the effect configures, unless the group is autocommit.
const configurePattern = "" +
	"(?:^|;)\\s*(?:USE\\b|SET\\s+(?:NAMES|ROLE|CHARSET|CHARACTER)\\b|SET\\s(?:[^;]*,)?\\s*(?:SESSION\\s+|LOCAL\\s+|@@(?:SESSION\\.|LOCAL\\.)?)?(\\w+)\\s*:?=)"

// Finds the effect recalls.
const recallPattern = "" +
	"\\b(?:currval\"?\\s*\\(|(?:lastval|LAST_INSERT_ID|ROW_COUNT|FOUND_ROWS)\"?\\s*\\(\\s*\\))"

// Matches a text that may name a table whose rows are left over.
const clearPattern = "" +
	"\\s*(?:CREATE|TRUNCATE|DELETE|DROP)\\b"

// Finds a name. The second group shows that it is called.
const wordPattern = "" +
	"((?:\"[^\"]+\"|\\x60[^\\x60]+\\x60|[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+))(\\s*\\()?"

// Finds a setting's name in a whole text, in either group. A final dot marks a prefix.
const settingNamePattern = "" +
	"\\b(?:current_setting|set_config)\"?[\\s(]+E?'+([\\w.]+)'|(?:^|[;()'$]|\\b(?:BEGIN|ATOMIC|THEN|ELSE|LOOP|ANALYZE)\\b)\\s*(?:SHOW|RESET|SET(?:\\s+LOCAL|\\s+SESSION)?)\\s+\"?([\\w.]+)"

// Finds a word in a whole text or parameter that may be a setting's name or suffix.
const quotedNamePattern = "" +
	"(?:^|[\"'{,])([A-Z_][\\w.]{0,126})"

// Precedes READ_CATALOG, after BEGIN_READ. UNDO_READ and END_READ follow.
const prepareCatalogRead = "" +
	"SET LOCAL jit = off"

// Precedes READ_CATALOG too. A helper's timeout is meant for its own statements.
const liftTimeout = "" +
	"SET LOCAL statement_timeout = 0"

// Takes the last version. Returns key, effect and argument; only the version if it is the same.
const readCatalog = "" +
	"WITH RECURSIVE temporary AS (SELECT DISTINCT pg_catalog.lower(relname) AS key FROM pg_catalog.pg_namespace n JOIN pg_catalog.pg_depend ON refclassid = n.tableoid AND refobjid = n.oid JOIN pg_catalog.pg_class c ON c.oid = objid AND classid = c.tableoid WHERE pg_catalog.starts_with(nspname, 'pg_temp_') AND relkind IN ('r', 'p')), version AS (SELECT pg_catalog.concat_ws(' ', (SELECT pg_catalog.sum(xmin::text::bigint + oid::bigint) FROM pg_catalog.pg_proc WHERE oid >= 16384), (SELECT pg_catalog.sum(xmin::text::bigint + oid::bigint) FROM pg_catalog.pg_policy WHERE oid >= 16384), (SELECT pg_catalog.sum(xmin::text::bigint + oid::bigint) FROM pg_catalog.pg_rewrite WHERE oid >= 16384), (SELECT pg_catalog.sum(xmin::text::bigint + oid::bigint) FROM pg_catalog.pg_attrdef WHERE oid >= 16384), (SELECT pg_catalog.sum(xmin::text::bigint + oid::bigint) FROM pg_catalog.pg_trigger WHERE oid >= 16384), (SELECT pg_catalog.sum(pg_catalog.hashtext(key)) FROM temporary), 1) AS number), routine AS (SELECT pg_catalog.lower(proname) AS key, prosrc, prosqlbody FROM pg_catalog.pg_proc WHERE oid >= 16384 AND prolang NOT IN (12, 13) AND pronamespace::pg_catalog.regnamespace::text <> 'gavel'), tree (key, source) AS (SELECT key, prosqlbody::text FROM routine WHERE prosqlbody IS NOT NULL UNION SELECT '*', pg_catalog.concat(polqual, polwithcheck) FROM pg_catalog.pg_policy UNION SELECT '*', ev_action::text FROM pg_catalog.pg_rewrite WHERE oid >= 16384 UNION SELECT '*', adbin::text FROM pg_catalog.pg_attrdef WHERE oid >= 16384), code (key, source) AS ( SELECT key, pg_catalog.regexp_replace(pg_catalog.regexp_replace(prosrc, E'--[^\\\\n]*', ' ', 'g'), '/[*].*?[*]/', ' ', 'g') FROM routine UNION SELECT key, proname || '(' FROM tree, pg_catalog.regexp_matches(source, E':funcid (\\\\d+)', 'gi') AS m JOIN pg_catalog.pg_proc ON oid = m[1]::pg_catalog.oid UNION SELECT key, 'FOR UPDATE' FROM tree WHERE source ~ ':hasForUpdate true' UNION SELECT key, 'UPDATE SET' FROM tree WHERE source ~ ':commandType [245] |:action 2 '), edge (key, target, is_trigger) AS MATERIALIZED ( SELECT key, pg_catalog.lower(pg_catalog.btrim(m[1], '\"')), false FROM code, pg_catalog.regexp_matches(source, E'((?:\"[^\"]+\"|[\\\\w\\\\044]+))\\\\s*\\\\(', 'gi') AS m UNION SELECT key, pg_catalog.lower(pg_catalog.btrim(m[2], '\"')), false FROM code, pg_catalog.regexp_matches(source, E'(?:^|[;()''\\\\044]|\\\\y(?:BEGIN|ATOMIC|THEN|ELSE|LOOP|ANALYZE)\\\\y)\\\\s*(?:UPDATE\\\\s+SET\\\\y|(?:(INSERT|COPY)|UPDATE|DELETE|MERGE|REPLACE|TRUNCATE)\\\\s+(?:(?:LOW_PRIORITY|QUICK|IGNORE|INTO|FROM|TABLE|ONLY)\\\\s+){0,4}(?:(?:\"[^\"]+\"|[\\\\w\\\\044]+)\\\\s*\\\\.\\\\s*){0,2}((?:\"[^\"]+\"|[\\\\w\\\\044]+)))', 'gi') AS m UNION SELECT pg_catalog.lower(relname), pg_catalog.lower(proname), true FROM pg_catalog.pg_trigger JOIN pg_catalog.pg_class c ON c.oid = tgrelid JOIN pg_catalog.pg_proc p ON p.oid = tgfoid WHERE NOT tgisinternal), direct (key, effect, argument) AS ( SELECT key, 'sets', '' FROM code WHERE source ~* E'\\\\yset_config\"?\\\\s*\\\\(|(?:^|[;()''\\\\044]|\\\\y(?:BEGIN|ATOMIC|THEN|ELSE|LOOP|ANALYZE)\\\\y)\\\\s*(?:RE)?SET\\\\s' UNION SELECT key, 'locks', '' FROM code WHERE source ~* E'\\\\yFOR\\\\s+(?:(?:NO\\\\s+)?KEY\\\\s+)?(?:UPDATE|SHARE)\\\\y|\\\\yLOCK\\\\s+(?:TABLES?|IN\\\\s+SHARE)\\\\y|(?:^|;)\\\\s*LOCK\\\\s' UNION SELECT key, 'constraints', '' FROM code WHERE source ~* E'\\\\ySET\\\\s+CONSTRAINTS\\\\y' UNION SELECT key, 'advises', CASE WHEN m[1] IS NULL THEN 'session' ELSE '' END FROM code, pg_catalog.regexp_matches(source, E'\\\\y(?:pg_(?:try_)?advisory_(xact_)?lock(?:_shared)?|GET_LOCK)\"?\\\\s*\\\\(', 'gi') AS m UNION SELECT key, 'changes', '' FROM code, pg_catalog.regexp_matches(source, E'(?:^|[;()''\\\\044]|\\\\y(?:BEGIN|ATOMIC|THEN|ELSE|LOOP|ANALYZE)\\\\y)\\\\s*(?:UPDATE\\\\s+SET\\\\y|(?:(INSERT|COPY)|UPDATE|DELETE|MERGE|REPLACE|TRUNCATE)\\\\s+(?:(?:LOW_PRIORITY|QUICK|IGNORE|INTO|FROM|TABLE|ONLY)\\\\s+){0,4}(?:(?:\"[^\"]+\"|[\\\\w\\\\044]+)\\\\s*\\\\.\\\\s*){0,2}((?:\"[^\"]+\"|[\\\\w\\\\044]+)))', 'gi') AS m WHERE m[1] IS NULL UNION SELECT key, 'changes', '' FROM code WHERE source ~* E'\\\\y(?:DO|DUPLICATE\\\\s+KEY)\\\\s+UPDATE\\\\y' UNION SELECT key, CASE pg_catalog.upper(m[2]) WHEN 'DROP' THEN 'drops' WHEN 'DELETE' THEN 'empties' ELSE 'keeps' END, pg_catalog.lower(pg_catalog.btrim(m[1], '\"')) FROM code, pg_catalog.regexp_matches(source, E'\\\\yCREATE\\\\s+(?:(?:GLOBAL\\\\s+|LOCAL\\\\s+)?TEMP(?:ORARY)?\\\\s+TABLE\\\\s+(?:IF\\\\s+NOT\\\\s+EXISTS\\\\s+)?|TABLE\\\\s+(?:IF\\\\s+NOT\\\\s+EXISTS\\\\s+)?\"?pg_temp\"?\\\\.)(?:(?:\"[^\"]+\"|[\\\\w\\\\044]+)\\\\s*\\\\.\\\\s*){0,2}((?:\"[^\"]+\"|[\\\\w\\\\044]+))(?:[^;]*\\\\yON\\\\s+COMMIT\\\\s+(DROP|DELETE)\\\\y)?', 'gi') AS m UNION SELECT key, 'fills', key FROM temporary), inherited (key, effect, argument) AS ( SELECT key COLLATE \"C\", effect, argument COLLATE \"C\" FROM direct UNION SELECT e.key COLLATE \"C\", CASE WHEN is_trigger AND effect IN ('locks', 'advises') THEN 'changes' ELSE effect END, argument FROM inherited i JOIN edge e ON target = i.key COLLATE \"C\"), setting (name) AS ( SELECT pg_catalog.lower(coalesce(m[1], m[2])) COLLATE \"C\" FROM code, pg_catalog.regexp_matches(source, E'\\\\y(?:current_setting|set_config)\"?[\\\\s(]+E?''+([\\\\w.]+)''|(?:^|[;()''\\\\044]|\\\\y(?:BEGIN|ATOMIC|THEN|ELSE|LOOP|ANALYZE)\\\\y)\\\\s*(?:SHOW|RESET|SET(?:\\\\s+LOCAL|\\\\s+SESSION)?)\\\\s+\"?([\\\\w.]+)', 'gi') AS m UNION SELECT pg_catalog.lower(pg_catalog.string_agg(pg_catalog.chr(byte::int), '' ORDER BY i)) FROM (SELECT DISTINCT m[1] AS bytes FROM tree, pg_catalog.regexp_matches(source, E':funcid (?:2077|2078|3294) [^[]*\\\\[(?: -?\\\\d+){4} ([-\\\\d ]*) \\\\]', 'gi') AS m) AS literal, pg_catalog.unnest(pg_catalog.string_to_array(bytes, ' ')) WITH ORDINALITY AS b (byte, i) WHERE byte::int BETWEEN 1 AND 127 GROUP BY bytes) SELECT '', 'version', number FROM version UNION ALL SELECT * FROM ( SELECT key, effect, argument FROM inherited WHERE key <> '*' OR effect = 'sets' UNION ALL SELECT '', 'name', name FROM setting WHERE name !~ '[^a-z0-9_.]' AND (pg_catalog.strpos(name, '.') > 1 OR name IN ( SELECT pg_catalog.lower(name) FROM pg_catalog.pg_settings WHERE context = 'user' OR name = 'session_replication_role')) ) AS found WHERE (SELECT number FROM version) <> $1"

// Takes names with spaces between them. Returns names and values.
const readSettings = "" +
	"SELECT name, coalesce(pg_catalog.current_setting(name, true), '') FROM pg_catalog.unnest(pg_catalog.string_to_array($1, ' ')) AS name"

// Takes a name as a literal, and empties it. Takes the snapshot.
const resetSetting = "" +
	"SELECT WHERE CASE WHEN pg_catalog.set_config($1, NULL, true) = '' THEN false WHEN EXISTS (SELECT FROM pg_catalog.pg_settings WHERE pg_catalog.lower(name) = $1) THEN false ELSE pg_catalog.set_config($1, '', true) IS NULL END"

// Takes a JSON array of pairs of effect and name. Returns the statements to run.
const listCleanup = "" +
	"WITH item AS (SELECT DISTINCT e ->> 0 AS effect, e ->> 1 AS name FROM pg_catalog.json_array_elements($1::pg_catalog.json) AS e), own AS (SELECT effect, name, 'pg_temp.' || pg_catalog.quote_ident(relname) AS path FROM item JOIN pg_catalog.pg_class c ON pg_catalog.lower(relname) = name WHERE relkind IN ('r', 'p') AND c.oid IN (SELECT objid FROM pg_catalog.pg_depend WHERE refclassid = 'pg_catalog.pg_namespace'::pg_catalog.regclass AND refobjid = pg_catalog.pg_my_temp_schema())) SELECT command FROM ( SELECT 1, 'CLOSE ' || pg_catalog.quote_ident(c.name) FROM item JOIN pg_catalog.pg_cursors c ON pg_catalog.lower(c.name) = item.name WHERE effect = 'cursor' AND NOT is_holdable UNION ALL SELECT 2, 'SET CONSTRAINTS ALL DEFERRED' FROM item WHERE effect = 'constraints' UNION ALL SELECT 3, 'SET CONSTRAINTS ' || pg_catalog.string_agg(path, ', ') || ' IMMEDIATE' FROM (SELECT connamespace::pg_catalog.regnamespace || '.' || pg_catalog.quote_ident(conname) FROM pg_catalog.pg_constraint WHERE condeferrable AND EXISTS (SELECT FROM item WHERE effect = 'constraints') AND pg_catalog.has_schema_privilege(connamespace, 'USAGE') AND NOT pg_catalog.pg_is_other_temp_schema(connamespace) GROUP BY connamespace, conname HAVING NOT pg_catalog.bool_or(condeferred)) AS c (path) UNION ALL SELECT 4, 'TRUNCATE ' || pg_catalog.string_agg(path, ', ') FROM own WHERE effect = 'empties' UNION ALL SELECT 5, 'SELECT ' || pg_catalog.quote_literal(name) || ' FROM ' || path || ' LIMIT 1' FROM own WHERE effect = 'fills' UNION ALL SELECT 6, 'DROP TABLE ' || pg_catalog.string_agg(path, ', ') || ' CASCADE' FROM own WHERE effect = 'drops' ) AS step (number, command) WHERE command IS NOT NULL ORDER BY number"
