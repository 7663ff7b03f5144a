# Code generated from participant/postgres/internal/branchsql. DO NOT EDIT.
"""The SQL of a branch at PostgreSQL. docs/internals/clients.md explains it."""

# fmt: off

#: Makes a stray COMMIT fail: COMMIT runs a cursor WITH HOLD.
DECLARE_GUARD = (
    "DECLARE gavel_guard NO SCROLL CURSOR WITH HOLD FOR SELECT "
    "pg_catalog.current_setting('gavel.only_gavel_may_commit')"
)

#: Takes marker, time limit and the two keys of the tag. Returns the isolation level.
OPEN = (
    "SELECT pg_catalog.current_setting('transaction_isolation'), "
    "pg_catalog.set_config('gavel.branch', $1, true), CASE WHEN "
    "(NULLIF(pg_catalog.current_setting('statement_timeout'), '0')::interval <= "
    "$2::text::interval) IS NOT TRUE THEN pg_catalog.set_config('statement_timeout', $2, "
    "true) END, CASE WHEN "
    "(NULLIF(pg_catalog.current_setting('idle_in_transaction_session_timeout'), "
    "'0')::interval <= $2::text::interval) IS NOT TRUE THEN "
    "pg_catalog.set_config('idle_in_transaction_session_timeout', $2, true) END, "
    "pg_catalog.pg_advisory_xact_lock_shared($3::text::int, $4::text::int)"
)

#: Is OPEN for a transaction without an id. Takes marker and time limit.
OPEN_UNTAGGED = (
    "SELECT pg_catalog.current_setting('transaction_isolation'), "
    "pg_catalog.set_config('gavel.branch', $1, true), CASE WHEN "
    "(NULLIF(pg_catalog.current_setting('statement_timeout'), '0')::interval <= "
    "$2::text::interval) IS NOT TRUE THEN pg_catalog.set_config('statement_timeout', $2, "
    "true) END, CASE WHEN "
    "(NULLIF(pg_catalog.current_setting('idle_in_transaction_session_timeout'), "
    "'0')::interval <= $2::text::interval) IS NOT TRUE THEN "
    "pg_catalog.set_config('idle_in_transaction_session_timeout', $2, true) END"
)

#: Tags a branch that was opened without an id. Takes the two keys.
TAG = (
    "SELECT pg_catalog.pg_advisory_xact_lock_shared($1, $2)"
)

#: Returns a row above READ COMMITTED.
KEEPS_SNAPSHOT = (
    "SELECT WHERE NOT "
    "pg_catalog.starts_with(pg_catalog.current_setting('transaction_isolation'), 'read ')"
)

#: Returns the marker of the open transaction.
READ_MARKER = (
    "SELECT pg_catalog.current_setting('gavel.branch', true)"
)

#: Returns an empty string if the transaction has not written.
READ_XID = (
    "SELECT coalesce(pg_catalog.pg_current_xact_id_if_assigned()::text, '')"
)

#: Writes a message. Takes topic, key, payload (bytea) and headers.
PUBLISH = (
    "INSERT INTO gavel.message (topic, key, payload, headers) VALUES ($1, NULLIF($2, ''), "
    "$3, $4::text::jsonb)"
)

#: Returns "true" if SQL in this database can write elsewhere.
CALLS_OUT = (
    "SELECT (EXISTS (SELECT FROM pg_catalog.pg_foreign_data_wrapper) OR EXISTS (SELECT FROM "
    "pg_catalog.pg_extension WHERE extname IN ('dblink', 'plproxy', 'pg_net', 'http', "
    "'citus', 'pg_cron', 'pg_background', 'timescaledb')) OR EXISTS (SELECT FROM "
    "pg_catalog.pg_language WHERE NOT lanpltrusted AND lanname NOT IN ('internal', "
    "'c')))::text"
)

#: Takes the marker. Returns a row if the branch is a reader, and makes it read-only.
SEAL_READER = (
    "SELECT pg_catalog.set_config('transaction_read_only', 'on', true) WHERE "
    "pg_catalog.current_setting('gavel.branch', true) = $1::text AND "
    "pg_catalog.pg_current_xact_id_if_assigned() IS NULL AND "
    "pg_catalog.current_setting('transaction_isolation') <> 'serializable'"
)

#: Runs deferred triggers, as the application's role.
RUN_TRIGGERS = (
    "SET CONSTRAINTS ALL IMMEDIATE"
)

#: Takes the role that must own the prepared branch.
SET_OWNER = (
    "SET LOCAL ROLE $1"
)

#: Takes marker, registered, finisher and verified. Returns xid, identity, timeline.
CHECK = (
    "SELECT pg_catalog.pg_current_xact_id()::text, COALESCE(NULLIF($2::text, ''), "
    "pg_catalog.concat((pg_catalog.pg_control_system()).system_identifier, '/', "
    "pg_catalog.split_part(pg_catalog.pg_relation_filepath('pg_catalog.pg_class'), '/', "
    "-2))), CASE WHEN pg_catalog.to_regrole('gavel_lossless') IS NOT NULL THEN '00000000' "
    "ELSE "
    "pg_catalog.substr(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_flush_lsn()), 1, "
    "8) END, CASE WHEN pg_catalog.current_setting('gavel.branch', true) IS DISTINCT FROM "
    "$1::text THEN pg_catalog.cursor_to_xmlschema('a COMMIT or ROLLBACK has ended the work "
    "before', true, true, '') IS NULL WHEN CASE WHEN $2::text <> '' AND "
    "pg_catalog.pg_backend_pid()::text <> $4::text THEN "
    "pg_catalog.has_database_privilege('the connection leads to ' || "
    "NULLIF(pg_catalog.concat((pg_catalog.pg_control_system()).system_identifier, '/', "
    "pg_catalog.split_part(pg_catalog.pg_relation_filepath('pg_catalog.pg_class'), '/', "
    "-2)), $2::text) || ', and ' || $2::text || ' is registered', 'connect') END THEN NULL "
    "WHEN $3::text <> '' AND NOT pg_catalog.pg_has_role($3::text::name, current_user, CASE "
    "WHEN pg_catalog.current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE "
    "'MEMBER' END) THEN pg_catalog.has_schema_privilege('the role of the coordinator could "
    "not finish the branch', 'usage') END, pg_catalog.set_config('client_min_messages', "
    "'warning', true) || pg_catalog.set_config('synchronous_commit', CASE "
    "pg_catalog.current_setting('synchronous_commit') WHEN 'remote_apply' THEN "
    "'remote_apply' ELSE 'on' END, true)"
)

#: Is a cheaper CHECK for arguments in which registered and verified are not empty.
RECHECK = (
    "SELECT pg_catalog.pg_current_xact_id()::text, $2::text, CASE WHEN "
    "pg_catalog.to_regrole('gavel_lossless') IS NOT NULL THEN '00000000' ELSE "
    "pg_catalog.substr(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_flush_lsn()), 1, "
    "8) END, CASE WHEN pg_catalog.current_setting('gavel.branch', true) IS DISTINCT FROM "
    "$1::text THEN pg_catalog.cursor_to_xmlschema('a COMMIT or ROLLBACK has ended the work "
    "before', true, true, '') IS NULL WHEN pg_catalog.pg_backend_pid() <> $4::int THEN "
    "pg_catalog.has_database_privilege('the connection has changed its session', 'connect') "
    "WHEN NOT pg_catalog.pg_has_role(NULLIF($3::name, ''), current_user, CASE WHEN "
    "pg_catalog.current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE "
    "'MEMBER' END) THEN pg_catalog.has_schema_privilege('the role of the coordinator could "
    "not finish the branch', 'usage') WHEN pg_catalog.current_setting('synchronous_commit') "
    "<> ALL ('{on,remote_apply}') THEN pg_catalog.set_config('synchronous_commit', 'on', "
    "true) IS NULL END, pg_catalog.set_config('client_min_messages', 'warning', true)"
)

#: Allows PREPARE or COMMIT.
CLOSE_GUARD = (
    "CLOSE gavel_guard"
)

#: Takes the prepared name.
PREPARE = (
    "PREPARE TRANSACTION $1"
)

#: Returns the WAL position.
POSITION = (
    "SELECT CASE WHEN pg_catalog.to_regrole('gavel_lossless') IS NOT NULL THEN '0/0' ELSE "
    "pg_catalog.pg_current_wal_flush_lsn()::text END"
)

#: The body of a DO that is CHECK and CLOSE_GUARD for a list that the program runs.
CHECK_BLOCK = (
    "DECLARE mismatch text := 'the connection leads to ' || "
    "NULLIF(pg_catalog.concat((pg_catalog.pg_control_system()).system_identifier, '/', "
    "pg_catalog.split_part(pg_catalog.pg_relation_filepath('pg_catalog.pg_class'), '/', "
    "-2)), $2::text) || ', and ' || $2::text || ' is registered'; BEGIN IF "
    "(pg_catalog.current_setting('gavel.branch', true) IS DISTINCT FROM $1::text) THEN RAISE "
    "USING MESSAGE = 'a COMMIT or ROLLBACK has ended the work before', ERRCODE = 'GV001'; "
    "END IF; IF ($2::text <> '' AND mismatch IS NOT NULL) THEN RAISE USING MESSAGE = "
    "mismatch, ERRCODE = '3D000'; END IF; IF ($3::text <> '' AND NOT "
    "pg_catalog.pg_has_role($3::text::name, current_user, CASE WHEN "
    "pg_catalog.current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE "
    "'MEMBER' END)) THEN RAISE USING MESSAGE = 'the role of the coordinator could not finish "
    "the branch', ERRCODE = '42501'; END IF; IF EXISTS (SELECT FROM pg_catalog.pg_cursors "
    "WHERE name = 'gavel_guard') THEN EXECUTE 'CLOSE gavel_guard'; END IF; PERFORM "
    "pg_catalog.set_config('client_min_messages', 'warning', true) || "
    "pg_catalog.set_config('synchronous_commit', CASE "
    "pg_catalog.current_setting('synchronous_commit') WHEN 'remote_apply' THEN "
    "'remote_apply' ELSE 'on' END, true); END"
)

#: The body of a DO that checks only the marker.
CHECK_MARKER_BLOCK = (
    "BEGIN IF (pg_catalog.current_setting('gavel.branch', true) IS DISTINCT FROM $1::text) "
    "THEN RAISE USING MESSAGE = 'a COMMIT or ROLLBACK has ended the work before', ERRCODE = "
    "'GV001'; END IF; END"
)

#: Replaces SEAL_READER for a branch with shouldDelegate, if CALLS_OUT is true.
SEAL_READ_ONLY = (
    "SELECT pg_catalog.set_config('transaction_read_only', 'on', true) WHERE "
    "pg_catalog.current_setting('gavel.branch', true) = $1::text AND "
    "pg_catalog.pg_current_xact_id_if_assigned() IS NULL AND "
    "pg_catalog.current_setting('transaction_isolation') <> 'serializable' AND "
    "(pg_catalog.current_setting('transaction_read_only') = 'on' AND "
    "pg_catalog.pg_current_xact_id_if_assigned() IS NULL AND NOT EXISTS ( SELECT FROM "
    "pg_catalog.pg_locks l JOIN pg_catalog.pg_class c ON c.oid = l.relation WHERE l.pid = "
    "pg_catalog.pg_backend_pid() AND c.relkind = 'f')) IS TRUE"
)

#: Takes marker and owner. Returns "ready", "foreign" or "read only".
CHECK_DELEGATE = (
    "SELECT CASE WHEN pg_catalog.current_setting('gavel.branch', true) IS DISTINCT FROM "
    "$1::text THEN pg_catalog.cursor_to_xmlschema('a COMMIT or ROLLBACK has ended the work "
    "before', true, true, '')::text WHEN pg_catalog.current_setting('transaction_read_only') "
    "= 'on' THEN 'read only' WHEN CASE WHEN CASE WHEN "
    "pg_catalog.has_schema_privilege(pg_catalog.to_regnamespace('gavel'), 'usage') THEN "
    "pg_catalog.has_table_privilege(pg_catalog.to_regclass('gavel.marker'), 'insert') END "
    "THEN false ELSE pg_catalog.set_config('gavel.delegate_role', "
    "pg_catalog.current_setting('role'), true) || pg_catalog.set_config('role', CASE WHEN "
    "$2::text = '' OR pg_catalog.has_schema_privilege(session_user, "
    "pg_catalog.to_regnamespace('gavel'), 'usage') THEN 'none' ELSE $2::text END, true) IS "
    "NULL END THEN NULL WHEN EXISTS (SELECT FROM pg_catalog.pg_foreign_table) THEN 'foreign' "
    "ELSE 'ready' END"
)

#: Follows the result "foreign". Fails with 0A000 if a foreign table was used.
REFUSE_FOREIGN = (
    "DO $$BEGIN IF (EXISTS (SELECT FROM pg_catalog.pg_foreign_table JOIN "
    "pg_catalog.pg_foreign_server s ON s.oid = ftserver JOIN "
    "pg_catalog.pg_foreign_data_wrapper w ON w.oid = srvfdw AND fdwname <> 'file_fdw' JOIN "
    "pg_catalog.pg_locks ON relation = ftrelid WHERE pid = pg_catalog.pg_backend_pid())) "
    "THEN RAISE USING MESSAGE = 'a delegate cannot commit atomically after it has used a "
    "foreign table: use that table in a transaction at one database, or register its "
    "database as a resource', ERRCODE = '0A000'; END IF; PERFORM "
    "pg_catalog.set_config('gavel.has_foreign', 'on', true) FROM pg_catalog.pg_foreign_table "
    "JOIN pg_catalog.pg_foreign_server s ON s.oid = ftserver JOIN "
    "pg_catalog.pg_foreign_data_wrapper w ON w.oid = srvfdw AND fdwname <> 'file_fdw' LIMIT "
    "1; END$$"
)

#: Takes the id, and the grant's identity, decision (base64) and timeline. Returns xid.
INSERT_MARKER = (
    "INSERT INTO gavel.marker (txid, decision) VALUES ($1::text::uuid, CASE WHEN 1 / "
    "($4::text::int8 IN (0, ('x' || CASE WHEN pg_catalog.to_regrole('gavel_lossless') IS NOT "
    "NULL THEN '00000000' ELSE "
    "pg_catalog.substr(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_flush_lsn()), 1, "
    "8) END)::bit(32)::int8))::int = 1 THEN CASE WHEN pg_catalog.has_database_privilege('the "
    "connection leads to ' || "
    "NULLIF(pg_catalog.concat((pg_catalog.pg_control_system()).system_identifier, '/', "
    "pg_catalog.split_part(pg_catalog.pg_relation_filepath('pg_catalog.pg_class'), '/', "
    "-2)), $2::text) || ', and ' || $2::text || ' is registered', 'connect') IS NULL THEN "
    "pg_catalog.decode($3::text, 'base64') END END) RETURNING "
    "pg_catalog.pg_current_xact_id()::text, pg_catalog.set_config('client_min_messages', "
    "'warning', true) || pg_catalog.set_config('synchronous_commit', CASE "
    "pg_catalog.current_setting('synchronous_commit') WHEN 'remote_apply' THEN "
    "'remote_apply' ELSE 'on' END, true), pg_catalog.concat( CASE WHEN "
    "pg_catalog.current_setting('gavel.delegate_role', true) <> '' THEN "
    "pg_catalog.set_config('role', pg_catalog.current_setting('gavel.delegate_role'), true) "
    "END, CASE WHEN pg_catalog.current_setting('gavel.has_foreign', true) = 'on' THEN "
    "pg_catalog.set_config('transaction_read_only', 'on', true) END)"
)

#: Follows a delegate's COMMIT. Returns the WAL position, and wakes the outbox.
AFTER_DELEGATE = (
    "SELECT CASE WHEN pg_catalog.to_regrole('gavel_lossless') IS NOT NULL THEN '0/0' ELSE "
    "pg_catalog.pg_current_wal_flush_lsn()::text END, CASE WHEN CASE WHEN "
    "pg_catalog.has_schema_privilege(pg_catalog.to_regnamespace('gavel'), 'usage') THEN "
    "pg_catalog.pg_stat_get_xact_tuples_inserted(pg_catalog.to_regclass('gavel.outbox')) + "
    "pg_catalog.pg_stat_get_xact_tuples_inserted(pg_catalog.to_regclass('gavel.message')) > "
    "0 END THEN pg_catalog.pg_notify('gavel_outbox', '')::text END"
)

#: From INSERT_MARKER: the server is not on the grant's timeline.
STATE_OTHER_TIMELINE = (
    "22012"
)

#: From INSERT_MARKER: a marker exists.
STATE_DECIDED = (
    "23505"
)

#: From PREPARE: the server has no slots.
STATE_NO_SLOTS = (
    "55000"
)

#: Explains STATE_NO_SLOTS.
NO_SLOTS_ADVICE = (
    "prepared transactions are switched off; set max_prepared_transactions to at least "
    "max_connections, at standbys first, and restart the server"
)

#: Explains 0A000 from PREPARE at a resource without shouldDelegate.
DELEGATE_ADVICE = (
    "NOTIFY, LISTEN, temporary tables and cursors WITH HOLD work at the one database that is "
    "not prepared: choose it with `gavel init --delegate`"
)

#: Explains STATE_OTHER_TIMELINE.
TIMELINE_ADVICE = (
    "the server has failed over since, or is an old primary: it is on another timeline than "
    "the one that the coordinator has seen; try again"
)

#: Explains STATE_DECIDED.
DECIDED_ADVICE = (
    "the transaction was decided before this branch could commit: its coordinator stopped "
    "waiting, and has the outcome"
)

#: Sets the marker without a snapshot.
SET_MARKER = (
    "SET LOCAL gavel.branch = $1"
)

#: Returns the marker without a snapshot.
SHOW_MARKER = (
    "SHOW gavel.branch"
)

#: Sets the idle timeout without a snapshot.
SET_IDLE_LIMIT = (
    "SET LOCAL idle_in_transaction_session_timeout = $1"
)

#: Sets the application name without a snapshot.
SET_APPLICATION = (
    "SET LOCAL application_name = $1"
)

#: Sets the application name to $2 if it is still $1.
RESTORE_APPLICATION = (
    "SELECT pg_catalog.set_config('application_name', "
    "coalesce(nullif(pg_catalog.current_setting('application_name'), $1), $2), true)"
)

#: Takes the marker. Returns a row if the branch has no guard.
FIND_LOST_GUARD = (
    "SELECT WHERE pg_catalog.current_setting('gavel.branch', true) = $1 AND NOT EXISTS "
    "(SELECT FROM pg_catalog.pg_cursors WHERE name = 'gavel_guard')"
)

#: Returns how many table locks the program has, and how many of them block writers.
COUNT_LOCKS = (
    "SELECT count(*)::text, count(*) FILTER (WHERE mode ~ "
    "'^(Share|ShareRowExclusive|(Access)?Exclusive)Lock')::text FROM pg_catalog.pg_locks "
    "JOIN pg_catalog.pg_class c ON c.oid = relation WHERE locktype = 'relation' AND pid = "
    "pg_catalog.pg_backend_pid() AND relnamespace::regnamespace::text <> 'gavel' AND "
    "(relation >= 16384 OR mode <> 'AccessShareLock')"
)

#: The body of a DO that refuses a SERIALIZABLE branch with an XID but no query yet.
AFTER_LEADS_BLOCK = (
    "BEGIN IF pg_catalog.current_setting('transaction_isolation') = 'serializable' AND "
    "pg_catalog.pg_current_xact_id_if_assigned() IS NOT NULL THEN IF (true) THEN RAISE USING "
    "MESSAGE = 'a SERIALIZABLE branch that starts with an ACCESS EXCLUSIVE lock cannot be "
    "prepared, because PostgreSQL would keep its predicate locks: lock the table IN "
    "EXCLUSIVE MODE', ERRCODE = '0A000'; END IF; END IF; END"
)

#: Is AFTER_LEADS_BLOCK after queries. It ignores the locks of the branch's own DDL.
AFTER_QUERIES_BLOCK = (
    "BEGIN IF pg_catalog.current_setting('transaction_isolation') = 'serializable' AND "
    "pg_catalog.pg_current_xact_id_if_assigned() IS NOT NULL THEN IF (EXISTS (SELECT FROM "
    "pg_catalog.pg_locks JOIN pg_catalog.pg_class c ON c.oid = relation WHERE locktype = "
    "'relation' AND pid = pg_catalog.pg_backend_pid() AND mode = 'AccessExclusiveLock' AND "
    "c.xmin <> pg_catalog.pg_current_xact_id()::xid)) THEN RAISE USING MESSAGE = 'a "
    "SERIALIZABLE branch that starts with an ACCESS EXCLUSIVE lock cannot be prepared, "
    "because PostgreSQL would keep its predicate locks: lock the table IN EXCLUSIVE MODE', "
    "ERRCODE = '0A000'; END IF; END IF; END"
)

#: The first statement of the transaction that raises tokens.
RAISE_MODES = (
    "SET TRANSACTION ISOLATION LEVEL READ COMMITTED READ WRITE"
)

#: Takes the lock timeout and the log that granted the locks.
RAISE_SETTINGS = (
    "SELECT pg_catalog.set_config('lock_timeout', $1, true), "
    "pg_catalog.set_config('gavel.log', $2, true), "
    "pg_catalog.set_config('client_min_messages', 'warning', true) || "
    "pg_catalog.set_config('synchronous_commit', CASE "
    "pg_catalog.current_setting('synchronous_commit') WHEN 'remote_apply' THEN "
    "'remote_apply' ELSE 'on' END, true)"
)

#: Takes the name and token of a lock.
RAISE_FENCE = (
    "SELECT gavel.raise_fence($1, $2)"
)

#: Makes strict reads ignore the transaction.
HOUSEKEEPING = (
    "SELECT CASE WHEN pg_catalog.random() * 2 < 2 THEN ( SELECT "
    "count(pg_catalog.pg_advisory_unlock_shared(classid::int, objid::int)) FROM ( SELECT "
    "pid, classid, objid, (classid::int8 & 65535) << 32 | objid::int8 AS number FROM "
    "pg_catalog.pg_locks WHERE locktype = 'advisory' AND objsubid = 2 AND classid::int8 >> "
    "16 = 38805 AND pid = pg_catalog.pg_backend_pid() ORDER BY number DESC OFFSET 2 - 1) AS "
    "old) END, pg_catalog.pg_try_advisory_lock_shared((38805 << 16) | (own >> 32)::int, "
    "own::bit(32)::int) FROM (SELECT "
    "pg_catalog.pg_current_xact_id_if_assigned()::text::int8) AS this (own) WHERE own IS NOT "
    "NULL"
)

#: Takes the name and token of a lock.
CHECK_FENCE = (
    "SELECT gavel.check_fence($1, $2)"
)

#: The routine of the warning that a commit has stopped waiting for its standby.
STANDBY_WAIT_ROUTINE = (
    "SyncRepWaitForLSN"
)

#: Waits until the synchronous standbys have all visible commits.
AWAIT_STANDBY = (
    "SELECT pg_catalog.set_config('client_min_messages', 'warning', true) || "
    "pg_catalog.set_config('synchronous_commit', CASE "
    "pg_catalog.current_setting('synchronous_commit') WHEN 'remote_apply' THEN "
    "'remote_apply' ELSE 'on' END, true), pg_catalog.pg_logical_emit_message(true, 'gavel', "
    "'') WHERE pg_catalog.current_setting('synchronous_standby_names') <> ''"
)

#: Waits until the data shows the outcome of a plain commit.
AWAIT_WRITERS = (
    "DO $$DECLARE writers xid[]; BEGIN COMMIT; IF (pg_catalog.pg_is_in_recovery()) THEN "
    "RAISE USING MESSAGE = 'run this statement at the primary', ERRCODE = '25006'; END IF; "
    "LOOP writers := ARRAY(SELECT backend_xid FROM pg_catalog.pg_stat_activity WHERE datname "
    "= pg_catalog.current_database() AND usesysid IS NOT NULL AND backend_xid IS NOT NULL "
    "AND (writers IS NULL OR backend_xid = ANY (writers))); EXIT WHEN "
    "pg_catalog.cardinality(writers) = 0; PERFORM pg_catalog.pg_sleep(0.1), "
    "pg_catalog.pg_stat_clear_snapshot(); END LOOP; PERFORM "
    "pg_catalog.set_config('client_min_messages', 'warning', true) || "
    "pg_catalog.set_config('synchronous_commit', CASE "
    "pg_catalog.current_setting('synchronous_commit') WHEN 'remote_apply' THEN "
    "'remote_apply' ELSE 'on' END, true), pg_catalog.pg_logical_emit_message(true, 'gavel', "
    "'') WHERE pg_catalog.current_setting('synchronous_standby_names') <> ''; END$$"
)

#: Takes the name of a snapshot. It must precede the transaction's first query.
IMPORT_SNAPSHOT = (
    "SET TRANSACTION SNAPSHOT $1"
)

#: Takes the text of the imported snapshot, and fails if the snapshot differs.
CHECK_SNAPSHOT = (
    "SELECT pg_catalog.current_setting('gavel.snapshot_is_from_another_server') WHERE "
    "pg_catalog.pg_current_snapshot()::text <> $1"
)

#: Returns the mark for a serializable branch's vote. It precedes CHECK.
INSERT_MARK = (
    "SELECT gavel.insert_mark(false)"
)

#: The guard has failed a COMMIT.
STATE_STRAY_COMMIT = (
    "42704"
)

#: From CHECK or CLOSE_GUARD: the open transaction is not the branch.
STATE_ENDED = (
    "34000"
)

#: From CHECK: this is not the registered database.
STATE_WRONG_DATABASE = (
    "3D000"
)

#: From CHECK: the coordinator could not finish the branch.
STATE_NO_FINISHER = (
    "3F000"
)

#: Finds a semicolon, a line comment, or the start of a block comment or quote.
DELIMITER_PATTERN = (
    ";|--[^\\n\\r]*|/\\*|\"|'|(?<![^\\x00-/:-@\\[-^\\x60{-\\x7f])(?<!\\$)(?:[Ee]'|"
    "\\$(?![0-9])[^\\x00-/:-@\\[-^\\x60{-\\x7f]*\\$)"
)

#: Matches the next part of the content of an E'' literal.
ESCAPED_PATTERN = (
    "(?:[^'\\\\]+|\\\\[\\s\\S]|''){1,64}"
)

#: Matches a statement that takes no snapshot.
LEAD_PATTERN = (
    "(?:SET|RESET|BEGIN|START|SHOW|LOCK|SAVEPOINT|RELEASE|FETCH|MOVE|NOTIFY|LISTEN|UNLISTEN|"
    "CHECKPOINT)\\b|ROLLBACK(?:\\s+\\w+)?\\s+TO\\b"
)

#: Matches a text whose first word shows that it has no lead.
QUERY_PATTERN = (
    "\\s*(?!(?:SET|RESET|BEGIN|START|SHOW|LOCK|SAVEPOINT|RELEASE|FETCH|MOVE|NOTIFY|LISTEN|"
    "UNLISTEN|CHECKPOINT|ROLLBACK)\\b)\\w"
)

#: Matches a statement that does not affect later statements.
PASSIVE_PATTERN = (
    "(?:NOTIFY|LISTEN|UNLISTEN|CHECKPOINT)\\b"
)

#: Matches a statement that may set a transaction mode.
MODE_PATTERN = (
    "(?:SET|RESET|BEGIN|START)\\b[^']*\\b(?:TRANSACTION|ISOLATION|DEFERRABLE|WRITE)"
)

#: Matches a statement that may choose SERIALIZABLE.
SERIALIZABLE_PATTERN = (
    "(?:SET|RESET|BEGIN|START)\\b[\\s\\S]*\\bSERIALIZABLE\\b"
)

#: Matches a LOCK in ACCESS EXCLUSIVE mode.
EXCLUSIVE_PATTERN = (
    "LOCK\\b(?![\\s\\S]*\\bIN\\s+(?:ACCESS\\s+SHARE|ROW|SHARE|EXCLUSIVE)\\b[\\w\\s]*$)"
)

#: Matches a statement that moves a cursor.
FETCH_PATTERN = (
    "(?:FETCH|MOVE)\\b"
)

#: Matches a statement of a lead that cannot run twice.
ONCE_PATTERN = (
    "(?:SAVEPOINT|RELEASE|ROLLBACK|FETCH|MOVE)\\b"
)

#: Matches a mode that fails if it is set after a query.
ONCE_MODE_PATTERN = (
    "[^']*(?:DEFERRABLE|TRANSACTION\\s+SNAPSHOT)"
)

#: Matches a statement that ends the transaction.
END_PATTERN = (
    "(?:COMMIT|END|PREPARE\\s+TRANSACTION|ABORT|ROLLBACK(?!(?:\\s+\\w+)?\\s+TO\\b))\\b"
)

#: Finds a sign that a whole text may change a setting.
MAY_SET_PATTERN = (
    "set_config|(?:^|[;/\\n\\r])[^\\S\\n\\r]*(?:SET|RESET|ROLLBACK)\\b"
)

#: Matches SET or RESET. The groups are LOCAL and the name.
SET_PATTERN = (
    "(?:RE)?SET\\b\\s*(?:(LOCAL)\\b\\s*)?(?:SESSION\\b\\s*){0,2}(TIME\\s+ZONE|XML\\s+OPTION|"
    "(?:\"[^\"]+\"|[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+)(?:\\s*\\.\\s*(?:\"[^\"]+\"|"
    "[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+)){0,15})"
)

#: Matches a rollback to a savepoint.
ROLLBACK_TO_PATTERN = (
    "ROLLBACK(?:\\s+\\w+)?\\s+TO\\b"
)

#: Finds set_config at the end of the text before a "(".
SET_CONFIG_PATTERN = (
    "\\bset_config\"?\\s*$"
)

#: Matches a simple argument. The groups are a string, a word and the n of $n.
ARGUMENT_PATTERN = (
    "[\\s(]*(?:CAST[\\s(]+)?(?:(?:E?'|\\$\\w*\\$)([^'$\\\\]*)(?:'|\\$\\w*\\$)|(TRUE|FALSE|NULL|[01])|"
    "\\$(\\d{1,5}))[\\s)]*(?:(?:::|AS\\b)[\\w\\s.\":()]*)?$"
)

#: Matches a value of is_local that is false or null.
FALSE_PATTERN = (
    "\\s*(?:[fn0]|of)"
)

#: Matches a name that the clients leave alone.
IGNORED_SETTING_PATTERN = (
    "gavel\\.|(?:transaction(?:_\\w+)?|characteristics|constraints|seed|temp_buffers)$"
)

#: Matches a setting that the guard limits.
TIMEOUT_SETTING_PATTERN = (
    "(?:statement|idle_in_transaction_session)_timeout$"
)

#: Matches a setting for which SET quotes each literal.
LIST_SETTING_PATTERN = (
    "(?:search_path|temp_tablespaces|(?:local|session)_preload_libraries)$"
)

#: Finds an item of such a list. The group is in quotes.
LIST_ITEM_PATTERN = (
    "\"((?:[^\"]|\"\")*)\"|[^\\s,]+"
)

#: Keeps a failed SHOW_SETTING from failing the transaction.
BEGIN_READ = (
    "SAVEPOINT gavel_setting"
)

#: Lets SHOW_SETTING read a custom setting without a value.
DEFINE_SETTING = (
    "SET LOCAL $1 TO DEFAULT"
)

#: Follows DEFINE_SETTING, and an error after BEGIN_READ.
UNDO_READ = (
    "ROLLBACK TO SAVEPOINT gavel_setting"
)

#: Returns the value of a setting.
SHOW_SETTING = (
    "SHOW $1"
)

#: Matches the SQLSTATE of an invalid, unknown or forbidden name of a setting.
UNREADABLE_STATE_PATTERN = (
    "42602|42704|42501"
)

#: Ends BEGIN_READ.
END_READ = (
    "RELEASE SAVEPOINT gavel_setting"
)

#: Takes a name, and a literal or a list of literals.
WRITE_SETTING = (
    "SET LOCAL $1 = $2"
)
