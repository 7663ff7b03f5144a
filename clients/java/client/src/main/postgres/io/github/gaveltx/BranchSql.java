// Code generated from internal/postgres/branchsql. DO NOT EDIT.
package io.github.gaveltx;

/** The SQL of a branch at PostgreSQL. docs/internals/clients.md explains it. */
final class BranchSql {
  private BranchSql() {}

  /** A text for a PreparedStatement, and the number of the argument, from 1, for each "?". */
  record Jdbc(String text, int... arguments) {}

  /** Makes a stray COMMIT fail: COMMIT runs a cursor WITH HOLD. */
  static final String DECLARE_GUARD =
      "DECLARE gavel_guard NO SCROLL CURSOR WITH HOLD FOR SELECT "
      + "pg_catalog.current_setting('gavel.only_gavel_may_commit')";

  /** Takes marker, time limit and the two keys of the tag. Returns the isolation level. */
  static final Jdbc OPEN_JDBC = new Jdbc(
      "SELECT pg_catalog.current_setting('transaction_isolation'), "
      + "pg_catalog.set_config('gavel.branch', ?, true), CASE WHEN "
      + "(NULLIF(pg_catalog.current_setting('statement_timeout'), '0')::interval <= "
      + "?::text::interval) IS NOT TRUE THEN pg_catalog.set_config('statement_timeout', ?, true) "
      + "END, CASE WHEN "
      + "(NULLIF(pg_catalog.current_setting('idle_in_transaction_session_timeout'), "
      + "'0')::interval <= ?::text::interval) IS NOT TRUE THEN "
      + "pg_catalog.set_config('idle_in_transaction_session_timeout', ?, true) END, "
      + "pg_catalog.pg_advisory_xact_lock_shared(?::text::int, ?::text::int)",
      1, 2, 2, 2, 2, 3, 4);

  /** Is OPEN for a transaction without an id. Takes marker and time limit. */
  static final Jdbc OPEN_UNTAGGED_JDBC = new Jdbc(
      "SELECT pg_catalog.current_setting('transaction_isolation'), "
      + "pg_catalog.set_config('gavel.branch', ?, true), CASE WHEN "
      + "(NULLIF(pg_catalog.current_setting('statement_timeout'), '0')::interval <= "
      + "?::text::interval) IS NOT TRUE THEN pg_catalog.set_config('statement_timeout', ?, true) "
      + "END, CASE WHEN "
      + "(NULLIF(pg_catalog.current_setting('idle_in_transaction_session_timeout'), "
      + "'0')::interval <= ?::text::interval) IS NOT TRUE THEN "
      + "pg_catalog.set_config('idle_in_transaction_session_timeout', ?, true) END",
      1, 2, 2, 2, 2);

  /** Tags a branch that was opened without an id. Takes the two keys. */
  static final String TAG =
      "SELECT pg_catalog.pg_advisory_xact_lock_shared($1, $2)";

  /** Returns the marker of the open transaction. */
  static final String READ_MARKER =
      "SELECT pg_catalog.current_setting('gavel.branch', true)";

  /** Returns an empty string if the transaction has not written. */
  static final String READ_XID =
      "SELECT coalesce(pg_catalog.pg_current_xact_id_if_assigned()::text, '')";

  /** Writes a message. Takes topic, key, payload (bytea) and headers. */
  static final String PUBLISH =
      "INSERT INTO gavel.message (topic, key, payload, headers) VALUES ($1, NULLIF($2, ''), "
      + "$3, $4::text::jsonb)";

  /** Returns "true" if SQL in this database can write elsewhere. */
  static final String CALLS_OUT =
      "SELECT (EXISTS (SELECT FROM pg_catalog.pg_foreign_data_wrapper) OR EXISTS (SELECT FROM "
      + "pg_catalog.pg_extension WHERE extname IN ('dblink', 'plproxy', 'pg_net', 'http', "
      + "'citus', 'pg_cron', 'pg_background', 'timescaledb')) OR EXISTS (SELECT FROM "
      + "pg_catalog.pg_language WHERE NOT lanpltrusted AND lanname NOT IN ('internal', "
      + "'c')))::text";

  /** Takes the marker. Returns a row if the branch is a reader, and makes it read-only. */
  static final Jdbc SEAL_READER_JDBC = new Jdbc(
      "SELECT pg_catalog.set_config('transaction_read_only', 'on', true) WHERE "
      + "pg_catalog.current_setting('gavel.branch', true) = ?::text AND "
      + "pg_catalog.pg_current_xact_id_if_assigned() IS NULL AND "
      + "pg_catalog.current_setting('transaction_isolation') <> 'serializable'",
      1);

  /** Runs deferred triggers, as the application's role. */
  static final String RUN_TRIGGERS =
      "SET CONSTRAINTS ALL IMMEDIATE";

  /** Takes the role that must own the prepared branch. */
  static final String SET_OWNER =
      "SET LOCAL ROLE $1";

  /** Takes marker, registered, finisher and verified. Returns xid, identity, timeline. */
  static final String CHECK =
      "SELECT pg_catalog.pg_current_xact_id()::text, COALESCE(NULLIF($2::text, ''), "
      + "pg_catalog.concat((pg_catalog.pg_control_system()).system_identifier, '/', "
      + "pg_catalog.split_part(pg_catalog.pg_relation_filepath('pg_catalog.pg_class'), '/', "
      + "-2))), CASE WHEN pg_catalog.to_regrole('gavel_lossless') IS NOT NULL THEN '00000000' "
      + "ELSE "
      + "pg_catalog.substr(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_flush_lsn()), 1, "
      + "8) END, CASE WHEN pg_catalog.current_setting('gavel.branch', true) IS DISTINCT FROM "
      + "$1::text THEN pg_catalog.cursor_to_xmlschema('a COMMIT or ROLLBACK has ended the work "
      + "before', true, true, '') IS NULL WHEN CASE WHEN $2::text <> '' AND "
      + "pg_catalog.pg_backend_pid()::text <> $4::text THEN "
      + "pg_catalog.has_database_privilege('the connection leads to ' || "
      + "NULLIF(pg_catalog.concat((pg_catalog.pg_control_system()).system_identifier, '/', "
      + "pg_catalog.split_part(pg_catalog.pg_relation_filepath('pg_catalog.pg_class'), '/', "
      + "-2)), $2::text) || ', and ' || $2::text || ' is registered', 'connect') END THEN NULL "
      + "WHEN $3::text <> '' AND NOT pg_catalog.pg_has_role($3::text::name, current_user, CASE "
      + "WHEN pg_catalog.current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE "
      + "'MEMBER' END) THEN pg_catalog.has_schema_privilege('the role of the coordinator could "
      + "not finish the branch', 'usage') END, pg_catalog.set_config('client_min_messages', "
      + "'warning', true) || pg_catalog.set_config('synchronous_commit', CASE "
      + "pg_catalog.current_setting('synchronous_commit') WHEN 'remote_apply' THEN "
      + "'remote_apply' ELSE 'on' END, true)";

  /** Is a cheaper CHECK for arguments in which registered and verified are not empty. */
  static final String RECHECK =
      "SELECT pg_catalog.pg_current_xact_id()::text, $2::text, CASE WHEN "
      + "pg_catalog.to_regrole('gavel_lossless') IS NOT NULL THEN '00000000' ELSE "
      + "pg_catalog.substr(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_flush_lsn()), 1, "
      + "8) END, CASE WHEN pg_catalog.current_setting('gavel.branch', true) IS DISTINCT FROM "
      + "$1::text THEN pg_catalog.cursor_to_xmlschema('a COMMIT or ROLLBACK has ended the work "
      + "before', true, true, '') IS NULL WHEN pg_catalog.pg_backend_pid() <> $4::int THEN "
      + "pg_catalog.has_database_privilege('the connection has changed its session', 'connect') "
      + "WHEN NOT pg_catalog.pg_has_role(NULLIF($3::name, ''), current_user, CASE WHEN "
      + "pg_catalog.current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE "
      + "'MEMBER' END) THEN pg_catalog.has_schema_privilege('the role of the coordinator could "
      + "not finish the branch', 'usage') WHEN pg_catalog.current_setting('synchronous_commit') "
      + "<> ALL ('{on,remote_apply}') THEN pg_catalog.set_config('synchronous_commit', 'on', "
      + "true) IS NULL END, pg_catalog.set_config('client_min_messages', 'warning', true)";

  /** Allows PREPARE or COMMIT. */
  static final String CLOSE_GUARD =
      "CLOSE gavel_guard";

  /** Takes the prepared name. */
  static final String PREPARE =
      "PREPARE TRANSACTION $1";

  /** Returns the WAL position. */
  static final String POSITION =
      "SELECT CASE WHEN pg_catalog.to_regrole('gavel_lossless') IS NOT NULL THEN '0/0' ELSE "
      + "pg_catalog.pg_current_wal_flush_lsn()::text END";

  /** Replaces SEAL_READER for a branch with shouldDelegate, if CALLS_OUT is true. */
  static final Jdbc SEAL_READ_ONLY_JDBC = new Jdbc(
      "SELECT pg_catalog.set_config('transaction_read_only', 'on', true) WHERE "
      + "pg_catalog.current_setting('gavel.branch', true) = ?::text AND "
      + "pg_catalog.pg_current_xact_id_if_assigned() IS NULL AND "
      + "pg_catalog.current_setting('transaction_isolation') <> 'serializable' AND "
      + "(pg_catalog.current_setting('transaction_read_only') = 'on' AND "
      + "pg_catalog.pg_current_xact_id_if_assigned() IS NULL AND NOT EXISTS ( SELECT FROM "
      + "pg_catalog.pg_locks l JOIN pg_catalog.pg_class c ON c.oid = l.relation WHERE l.pid = "
      + "pg_catalog.pg_backend_pid() AND c.relkind = 'f')) IS TRUE",
      1);

  /** Takes marker and owner. Returns "ready", "foreign" or "read only". */
  static final String CHECK_DELEGATE =
      "SELECT CASE WHEN pg_catalog.current_setting('gavel.branch', true) IS DISTINCT FROM "
      + "$1::text THEN pg_catalog.cursor_to_xmlschema('a COMMIT or ROLLBACK has ended the work "
      + "before', true, true, '')::text WHEN pg_catalog.current_setting('transaction_read_only') "
      + "= 'on' THEN 'read only' WHEN CASE WHEN CASE WHEN "
      + "pg_catalog.has_schema_privilege(pg_catalog.to_regnamespace('gavel'), 'usage') THEN "
      + "pg_catalog.has_table_privilege(pg_catalog.to_regclass('gavel.marker'), 'insert') END "
      + "THEN false ELSE pg_catalog.set_config('gavel.delegate_role', "
      + "pg_catalog.current_setting('role'), true) || pg_catalog.set_config('role', CASE WHEN "
      + "$2::text = '' OR pg_catalog.has_schema_privilege(session_user, "
      + "pg_catalog.to_regnamespace('gavel'), 'usage') THEN 'none' ELSE $2::text END, true) IS "
      + "NULL END THEN NULL WHEN EXISTS (SELECT FROM pg_catalog.pg_foreign_table) THEN 'foreign' "
      + "ELSE 'ready' END";

  /** Takes marker and owner. Returns "ready", "foreign" or "read only". */
  static final Jdbc CHECK_DELEGATE_JDBC = new Jdbc(
      "SELECT CASE WHEN pg_catalog.current_setting('gavel.branch', true) IS DISTINCT FROM "
      + "?::text THEN pg_catalog.cursor_to_xmlschema('a COMMIT or ROLLBACK has ended the work "
      + "before', true, true, '')::text WHEN pg_catalog.current_setting('transaction_read_only') "
      + "= 'on' THEN 'read only' WHEN CASE WHEN CASE WHEN "
      + "pg_catalog.has_schema_privilege(pg_catalog.to_regnamespace('gavel'), 'usage') THEN "
      + "pg_catalog.has_table_privilege(pg_catalog.to_regclass('gavel.marker'), 'insert') END "
      + "THEN false ELSE pg_catalog.set_config('gavel.delegate_role', "
      + "pg_catalog.current_setting('role'), true) || pg_catalog.set_config('role', CASE WHEN "
      + "?::text = '' OR pg_catalog.has_schema_privilege(session_user, "
      + "pg_catalog.to_regnamespace('gavel'), 'usage') THEN 'none' ELSE ?::text END, true) IS "
      + "NULL END THEN NULL WHEN EXISTS (SELECT FROM pg_catalog.pg_foreign_table) THEN 'foreign' "
      + "ELSE 'ready' END",
      1, 2, 2);

  /** Follows the result "foreign". Fails with 0A000 if a foreign table was used. */
  static final String REFUSE_FOREIGN =
      "DO $$BEGIN IF (EXISTS (SELECT FROM pg_catalog.pg_foreign_table JOIN "
      + "pg_catalog.pg_foreign_server s ON s.oid = ftserver JOIN "
      + "pg_catalog.pg_foreign_data_wrapper w ON w.oid = srvfdw AND fdwname <> 'file_fdw' JOIN "
      + "pg_catalog.pg_locks ON relation = ftrelid WHERE pid = pg_catalog.pg_backend_pid())) "
      + "THEN RAISE USING MESSAGE = 'a delegate cannot commit atomically after it has used a "
      + "foreign table: use that table in a transaction at one database, or register its "
      + "database as a resource', ERRCODE = '0A000'; END IF; PERFORM "
      + "pg_catalog.set_config('gavel.has_foreign', 'on', true) FROM pg_catalog.pg_foreign_table "
      + "JOIN pg_catalog.pg_foreign_server s ON s.oid = ftserver JOIN "
      + "pg_catalog.pg_foreign_data_wrapper w ON w.oid = srvfdw AND fdwname <> 'file_fdw' LIMIT "
      + "1; END$$";

  /** Takes the id, and the grant's identity, decision (base64) and timeline. Returns xid. */
  static final String INSERT_MARKER =
      "INSERT INTO gavel.marker (txid, decision) VALUES ($1::text::uuid, CASE WHEN 1 / "
      + "($4::text::int8 IN (0, ('x' || CASE WHEN pg_catalog.to_regrole('gavel_lossless') IS NOT "
      + "NULL THEN '00000000' ELSE "
      + "pg_catalog.substr(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_flush_lsn()), 1, "
      + "8) END)::bit(32)::int8))::int = 1 THEN CASE WHEN pg_catalog.has_database_privilege('the "
      + "connection leads to ' || "
      + "NULLIF(pg_catalog.concat((pg_catalog.pg_control_system()).system_identifier, '/', "
      + "pg_catalog.split_part(pg_catalog.pg_relation_filepath('pg_catalog.pg_class'), '/', "
      + "-2)), $2::text) || ', and ' || $2::text || ' is registered', 'connect') IS NULL THEN "
      + "pg_catalog.decode($3::text, 'base64') END END) RETURNING "
      + "pg_catalog.pg_current_xact_id()::text, pg_catalog.set_config('client_min_messages', "
      + "'warning', true) || pg_catalog.set_config('synchronous_commit', CASE "
      + "pg_catalog.current_setting('synchronous_commit') WHEN 'remote_apply' THEN "
      + "'remote_apply' ELSE 'on' END, true), pg_catalog.concat( CASE WHEN "
      + "pg_catalog.current_setting('gavel.delegate_role', true) <> '' THEN "
      + "pg_catalog.set_config('role', pg_catalog.current_setting('gavel.delegate_role'), true) "
      + "END, CASE WHEN pg_catalog.current_setting('gavel.has_foreign', true) = 'on' THEN "
      + "pg_catalog.set_config('transaction_read_only', 'on', true) END)";

  /** Takes the id, and the grant's identity, decision (base64) and timeline. Returns xid. */
  static final Jdbc INSERT_MARKER_JDBC = new Jdbc(
      "INSERT INTO gavel.marker (txid, decision) VALUES (?::text::uuid, CASE WHEN 1 / "
      + "(?::text::int8 IN (0, ('x' || CASE WHEN pg_catalog.to_regrole('gavel_lossless') IS NOT "
      + "NULL THEN '00000000' ELSE "
      + "pg_catalog.substr(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_flush_lsn()), 1, "
      + "8) END)::bit(32)::int8))::int = 1 THEN CASE WHEN pg_catalog.has_database_privilege('the "
      + "connection leads to ' || "
      + "NULLIF(pg_catalog.concat((pg_catalog.pg_control_system()).system_identifier, '/', "
      + "pg_catalog.split_part(pg_catalog.pg_relation_filepath('pg_catalog.pg_class'), '/', "
      + "-2)), ?::text) || ', and ' || ?::text || ' is registered', 'connect') IS NULL THEN "
      + "pg_catalog.decode(?::text, 'base64') END END) RETURNING "
      + "pg_catalog.pg_current_xact_id()::text, pg_catalog.set_config('client_min_messages', "
      + "'warning', true) || pg_catalog.set_config('synchronous_commit', CASE "
      + "pg_catalog.current_setting('synchronous_commit') WHEN 'remote_apply' THEN "
      + "'remote_apply' ELSE 'on' END, true), pg_catalog.concat( CASE WHEN "
      + "pg_catalog.current_setting('gavel.delegate_role', true) <> '' THEN "
      + "pg_catalog.set_config('role', pg_catalog.current_setting('gavel.delegate_role'), true) "
      + "END, CASE WHEN pg_catalog.current_setting('gavel.has_foreign', true) = 'on' THEN "
      + "pg_catalog.set_config('transaction_read_only', 'on', true) END)",
      1, 4, 2, 2, 3);

  /** Follows a delegate's COMMIT. Returns the WAL position, and wakes the outbox. */
  static final String AFTER_DELEGATE =
      "SELECT CASE WHEN pg_catalog.to_regrole('gavel_lossless') IS NOT NULL THEN '0/0' ELSE "
      + "pg_catalog.pg_current_wal_flush_lsn()::text END, CASE WHEN CASE WHEN "
      + "pg_catalog.has_schema_privilege(pg_catalog.to_regnamespace('gavel'), 'usage') THEN "
      + "pg_catalog.pg_stat_get_xact_tuples_inserted(pg_catalog.to_regclass('gavel.outbox')) + "
      + "pg_catalog.pg_stat_get_xact_tuples_inserted(pg_catalog.to_regclass('gavel.message')) > "
      + "0 END THEN pg_catalog.pg_notify('gavel_outbox', '')::text END";

  /** From INSERT_MARKER: the server is not on the grant's timeline. */
  static final String STATE_OTHER_TIMELINE =
      "22012";

  /** From INSERT_MARKER: a marker exists. */
  static final String STATE_DECIDED =
      "23505";

  /** From PREPARE: the server has no slots. */
  static final String STATE_NO_SLOTS =
      "55000";

  /** Explains STATE_NO_SLOTS. */
  static final String NO_SLOTS_ADVICE =
      "prepared transactions are switched off; set max_prepared_transactions to at least "
      + "max_connections, at standbys first, and restart the server";

  /** Explains 0A000 from PREPARE at a resource without shouldDelegate. */
  static final String DELEGATE_ADVICE =
      "NOTIFY, LISTEN, temporary tables and cursors WITH HOLD work at the one database that is "
      + "not prepared: choose it with `gavel init --delegate`";

  /** Explains STATE_OTHER_TIMELINE. */
  static final String TIMELINE_ADVICE =
      "the server has failed over since, or is an old primary: it is on another timeline than "
      + "the one that the coordinator has seen; try again";

  /** Explains STATE_DECIDED. */
  static final String DECIDED_ADVICE =
      "the transaction was decided before this branch could commit: its coordinator stopped "
      + "waiting, and has the outcome";

  /** Returns how many table locks the program has, and how many of them block writers. */
  static final String COUNT_LOCKS =
      "SELECT count(*)::text, count(*) FILTER (WHERE mode ~ "
      + "'^(Share|ShareRowExclusive|(Access)?Exclusive)Lock')::text FROM pg_catalog.pg_locks "
      + "JOIN pg_catalog.pg_class c ON c.oid = relation WHERE locktype = 'relation' AND pid = "
      + "pg_catalog.pg_backend_pid() AND relnamespace::regnamespace::text <> 'gavel' AND "
      + "(relation >= 16384 OR mode <> 'AccessShareLock')";

  /** The body of a DO that refuses a SERIALIZABLE branch with an XID but no query yet. */
  static final String AFTER_LEADS_BLOCK =
      "BEGIN IF pg_catalog.current_setting('transaction_isolation') = 'serializable' AND "
      + "pg_catalog.pg_current_xact_id_if_assigned() IS NOT NULL THEN IF (true) THEN RAISE USING "
      + "MESSAGE = 'a SERIALIZABLE branch that starts with an ACCESS EXCLUSIVE lock cannot be "
      + "prepared, because PostgreSQL would keep its predicate locks: lock the table IN "
      + "EXCLUSIVE MODE', ERRCODE = '0A000'; END IF; END IF; END";

  /** Is AFTER_LEADS_BLOCK after queries. It ignores the locks of the branch's own DDL. */
  static final String AFTER_QUERIES_BLOCK =
      "BEGIN IF pg_catalog.current_setting('transaction_isolation') = 'serializable' AND "
      + "pg_catalog.pg_current_xact_id_if_assigned() IS NOT NULL THEN IF (EXISTS (SELECT FROM "
      + "pg_catalog.pg_locks JOIN pg_catalog.pg_class c ON c.oid = relation WHERE locktype = "
      + "'relation' AND pid = pg_catalog.pg_backend_pid() AND mode = 'AccessExclusiveLock' AND "
      + "c.xmin <> pg_catalog.pg_current_xact_id()::xid)) THEN RAISE USING MESSAGE = 'a "
      + "SERIALIZABLE branch that starts with an ACCESS EXCLUSIVE lock cannot be prepared, "
      + "because PostgreSQL would keep its predicate locks: lock the table IN EXCLUSIVE MODE', "
      + "ERRCODE = '0A000'; END IF; END IF; END";

  /** Returns "true" on a standby. */
  static final String IS_STANDBY =
      "SELECT pg_catalog.pg_is_in_recovery()::text";

  /** The first statement of the transaction that raises tokens. */
  static final String RAISE_MODES =
      "SET TRANSACTION ISOLATION LEVEL READ COMMITTED READ WRITE";

  /** Takes the lock timeout and the log that granted the locks. */
  static final String RAISE_SETTINGS =
      "SELECT pg_catalog.set_config('lock_timeout', $1, true), "
      + "pg_catalog.set_config('gavel.log', $2, true), "
      + "pg_catalog.set_config('client_min_messages', 'warning', true) || "
      + "pg_catalog.set_config('synchronous_commit', CASE "
      + "pg_catalog.current_setting('synchronous_commit') WHEN 'remote_apply' THEN "
      + "'remote_apply' ELSE 'on' END, true)";

  /** Takes the name and token of a lock. */
  static final String RAISE_FENCE =
      "SELECT gavel.raise_fence($1, $2)";

  /** Makes strict reads ignore the transaction. */
  static final String HOUSEKEEPING =
      "SELECT CASE WHEN pg_catalog.random() * 2 < 2 THEN ( SELECT "
      + "count(pg_catalog.pg_advisory_unlock_shared(classid::int, objid::int)) FROM ( SELECT "
      + "pid, classid, objid, (classid::int8 & 65535) << 32 | objid::int8 AS number FROM "
      + "pg_catalog.pg_locks WHERE locktype = 'advisory' AND objsubid = 2 AND classid::int8 >> "
      + "16 = 38805 AND pid = pg_catalog.pg_backend_pid() ORDER BY number DESC OFFSET 2 - 1) AS "
      + "old) END, pg_catalog.pg_try_advisory_lock_shared((38805 << 16) | (own >> 32)::int, "
      + "own::bit(32)::int) FROM (SELECT "
      + "pg_catalog.pg_current_xact_id_if_assigned()::text::int8) AS this (own) WHERE own IS NOT "
      + "NULL";

  /** Takes the name and token of a lock. */
  static final String CHECK_FENCE =
      "SELECT gavel.check_fence($1, $2)";

  /** The routine of the warning that a commit has stopped waiting for its standby. */
  static final String STANDBY_WAIT_ROUTINE =
      "SyncRepWaitForLSN";

  /** Waits until the data shows the outcome of a plain commit. */
  static final String AWAIT_WRITERS =
      "DO $$DECLARE writers xid[]; BEGIN COMMIT; IF (pg_catalog.pg_is_in_recovery()) THEN "
      + "RAISE USING MESSAGE = 'run this statement at the primary', ERRCODE = '25006'; END IF; "
      + "LOOP writers := ARRAY(SELECT backend_xid FROM pg_catalog.pg_stat_activity WHERE datname "
      + "= pg_catalog.current_database() AND usesysid IS NOT NULL AND backend_xid IS NOT NULL "
      + "AND (writers IS NULL OR backend_xid = ANY (writers))); EXIT WHEN "
      + "pg_catalog.cardinality(writers) = 0; PERFORM pg_catalog.pg_sleep(0.1), "
      + "pg_catalog.pg_stat_clear_snapshot(); END LOOP; PERFORM "
      + "pg_catalog.set_config('client_min_messages', 'warning', true) || "
      + "pg_catalog.set_config('synchronous_commit', CASE "
      + "pg_catalog.current_setting('synchronous_commit') WHEN 'remote_apply' THEN "
      + "'remote_apply' ELSE 'on' END, true), pg_catalog.pg_logical_emit_message(true, 'gavel', "
      + "'') WHERE pg_catalog.current_setting('synchronous_standby_names') <> ''; END$$";

  /** Takes the name of a snapshot. It must precede the transaction's first query. */
  static final String IMPORT_SNAPSHOT =
      "SET TRANSACTION SNAPSHOT $1";

  /** Takes the text of the imported snapshot, and fails if the snapshot differs. */
  static final String CHECK_SNAPSHOT =
      "SELECT pg_catalog.current_setting('gavel.snapshot_is_from_another_server') WHERE "
      + "pg_catalog.pg_current_snapshot()::text <> $1";

  /** Returns the mark for a serializable branch's vote. It precedes CHECK. */
  static final String INSERT_MARK =
      "SELECT gavel.insert_mark(false)";

  /** The guard has failed a COMMIT. */
  static final String STATE_STRAY_COMMIT =
      "42704";

  /** From CHECK or CLOSE_GUARD: the open transaction is not the branch. */
  static final String STATE_ENDED =
      "34000";

  /** From CHECK: this is not the registered database. */
  static final String STATE_WRONG_DATABASE =
      "3D000";

  /** From CHECK: the coordinator could not finish the branch. */
  static final String STATE_NO_FINISHER =
      "3F000";

  /** Finds a semicolon, a line comment, or the start of a block comment or quote. */
  static final String DELIMITER_PATTERN =
      ";|--[^\\n\\r]*|/\\*|\"|'|(?<![^\\x00-/:-@\\[-^\\x60{-\\x7f])(?<!\\$)(?:[Ee]'|"
      + "\\$(?![0-9])[^\\x00-/:-@\\[-^\\x60{-\\x7f]*\\$)";

  /** Matches the next part of the content of an E'' literal. */
  static final String ESCAPED_PATTERN =
      "(?:[^'\\\\]+|\\\\[\\s\\S]|''){1,64}";

  /** Matches a statement that takes no snapshot. */
  static final String LEAD_PATTERN =
      "(?:SET|RESET|BEGIN|START|SHOW|LOCK|SAVEPOINT|RELEASE|FETCH|MOVE|NOTIFY|LISTEN|UNLISTEN|"
      + "CHECKPOINT)\\b|ROLLBACK(?:\\s+\\w+)?\\s+TO\\b";

  /** Matches a text whose first word shows that it has no lead. */
  static final String QUERY_PATTERN =
      "\\s*(?!(?:SET|RESET|BEGIN|START|SHOW|LOCK|SAVEPOINT|RELEASE|FETCH|MOVE|NOTIFY|LISTEN|"
      + "UNLISTEN|CHECKPOINT|ROLLBACK)\\b)\\w";

  /** Matches a statement that does not affect later statements. */
  static final String PASSIVE_PATTERN =
      "(?:NOTIFY|LISTEN|UNLISTEN|CHECKPOINT)\\b";

  /** Matches a statement that may set a transaction mode. */
  static final String MODE_PATTERN =
      "(?:SET|RESET|BEGIN|START)\\b[^']*\\b(?:TRANSACTION|ISOLATION|DEFERRABLE|WRITE)";

  /** Matches a statement that may choose SERIALIZABLE. */
  static final String SERIALIZABLE_PATTERN =
      "(?:SET|RESET|BEGIN|START)\\b[\\s\\S]*\\bSERIALIZABLE\\b";

  /** Matches a LOCK in ACCESS EXCLUSIVE mode. */
  static final String EXCLUSIVE_PATTERN =
      "LOCK\\b(?![\\s\\S]*\\bIN\\s+(?:ACCESS\\s+SHARE|ROW|SHARE|EXCLUSIVE)\\b[\\w\\s]*$)";

  /** Matches a statement of a lead that cannot run twice. */
  static final String ONCE_PATTERN =
      "(?:SAVEPOINT|RELEASE|ROLLBACK|FETCH|MOVE)\\b";

  /** Finds a sign that a whole text may change a setting. */
  static final String MAY_SET_PATTERN =
      "set_config|(?:^|[;/\\n\\r])[^\\S\\n\\r]*(?:SET|RESET|ROLLBACK)\\b";

  /** Matches SET or RESET. The groups are LOCAL and the name. */
  static final String SET_PATTERN =
      "(?:RE)?SET\\b\\s*(?:(LOCAL)\\b\\s*)?(?:SESSION\\b\\s*){0,2}(TIME\\s+ZONE|XML\\s+OPTION|"
      + "(?:\"[^\"]+\"|[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+)(?:\\s*\\.\\s*(?:\"[^\"]+\"|"
      + "[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+)){0,15})";

  /** Matches a rollback to a savepoint. */
  static final String ROLLBACK_TO_PATTERN =
      "ROLLBACK(?:\\s+\\w+)?\\s+TO\\b";

  /** Finds set_config at the end of the text before a "(". */
  static final String SET_CONFIG_PATTERN =
      "\\bset_config\"?\\s*$";

  /** Matches a simple argument. The groups are a string, a word and the n of $n. */
  static final String ARGUMENT_PATTERN =
      "[\\s(]*(?:CAST[\\s(]+)?(?:(?:E?'|\\$\\w*\\$)([^'$\\\\]*)(?:'|\\$\\w*\\$)|(TRUE|FALSE|NULL|[01])|"
      + "\\$(\\d{1,5}))[\\s)]*(?:(?:::|AS\\b)[\\w\\s.\":()]*)?$";

  /** Matches a value of is_local that is false or null. */
  static final String FALSE_PATTERN =
      "\\s*(?:[fn0]|of)";

  /** Matches a name that the clients leave alone. */
  static final String IGNORED_SETTING_PATTERN =
      "gavel\\.|(?:transaction(?:_\\w+)?|characteristics|constraints|seed|temp_buffers)$";

  /** Matches a setting that the guard limits. */
  static final String TIMEOUT_SETTING_PATTERN =
      "(?:statement|idle_in_transaction_session)_timeout$";

  /** Matches a setting for which SET quotes each literal. */
  static final String LIST_SETTING_PATTERN =
      "(?:search_path|temp_tablespaces|(?:local|session)_preload_libraries)$";

  /** Finds an item of such a list. The group is in quotes. */
  static final String LIST_ITEM_PATTERN =
      "\"((?:[^\"]|\"\")*)\"|[^\\s,]+";

  /** Keeps a failed SHOW_SETTING from failing the transaction. */
  static final String BEGIN_READ =
      "SAVEPOINT gavel_setting";

  /** Lets SHOW_SETTING read a custom setting without a value. */
  static final String DEFINE_SETTING =
      "SET LOCAL $1 TO DEFAULT";

  /** Follows DEFINE_SETTING, and an error after BEGIN_READ. */
  static final String UNDO_READ =
      "ROLLBACK TO SAVEPOINT gavel_setting";

  /** Returns the value of a setting. */
  static final String SHOW_SETTING =
      "SHOW $1";

  /** Matches the SQLSTATE of an invalid, unknown or forbidden name of a setting. */
  static final String UNREADABLE_STATE_PATTERN =
      "42602|42704|42501";

  /** Ends BEGIN_READ. */
  static final String END_READ =
      "RELEASE SAVEPOINT gavel_setting";

  /** Takes a name, and a literal or a list of literals. */
  static final String WRITE_SETTING =
      "SET LOCAL $1 = $2";

  /** Finds PostgreSQL's DO. It has the effect sets, and its literals are code. */
  static final String DO_PATTERN =
      "(?:^|;)\\s*DO\\b";

  /** Finds the effect locks. */
  static final String LOCK_PATTERN =
      "\\bFOR\\s+(?:(?:NO\\s+)?KEY\\s+)?(?:UPDATE|SHARE)\\b|\\bLOCK\\s+(?:TABLES?|IN\\s+SHARE)\\b|(?:^|"
      + ";)\\s*LOCK\\s";

  /** Finds a CALL, which has the effect locks at MySQL. */
  static final String PROCEDURE_PATTERN =
      "(?:^|;)\\s*CALL\\b";

  /** Finds the effect advises. Without the group, the lock belongs to the session. */
  static final String ADVISORY_PATTERN =
      "\\b(?:pg_(?:try_)?advisory_(xact_)?lock(?:_shared)?|GET_LOCK)\"?\\s*\\(";

  /** Finds a write. The first group shows that it only inserts. The second is the table. */
  static final String WRITE_PATTERN =
      "(?:^|[;()'$]|\\b(?:BEGIN|ATOMIC|THEN|ELSE|LOOP|ANALYZE)\\b)\\s*(?:UPDATE\\s+SET\\b|"
      + "(?:(INSERT|COPY)|UPDATE|DELETE|MERGE|REPLACE|TRUNCATE)\\s+(?:(?:LOW_PRIORITY|QUICK|"
      + "IGNORE|INTO|FROM|TABLE|ONLY)\\s+){0,4}(?:(?:\"[^\"]+\"|\\x60[^\\x60]+\\x60|"
      + "[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+)\\s*\\.\\s*){0,2}((?:\"[^\"]+\"|\\x60[^\\x60]+\\x60|"
      + "[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+)))";

  /** Finds a clause that gives an INSERT the effect changes. */
  static final String UPSERT_PATTERN =
      "\\b(?:DO|DUPLICATE\\s+KEY)\\s+UPDATE\\b";

  /** Finds a new temporary table. The groups are its name, and DROP or DELETE. */
  static final String TEMPORARY_PATTERN =
      "\\bCREATE\\s+(?:(?:GLOBAL\\s+|LOCAL\\s+)?TEMP(?:ORARY)?\\s+TABLE\\s+(?:IF\\s+NOT\\s+EXISTS\\s+)?|"
      + "TABLE\\s+(?:IF\\s+NOT\\s+EXISTS\\s+)?\"?pg_temp\"?\\.)(?:(?:\"[^\"]+\"|\\x60[^\\x60]+\\x60|"
      + "[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+)\\s*\\.\\s*){0,2}((?:\"[^\"]+\"|\\x60[^\\x60]+\\x60|"
      + "[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+))(?:[^;]*\\bON\\s+COMMIT\\s+(DROP|DELETE)\\b)?";

  /** Finds the effect cursor. The group is the name. */
  static final String CURSOR_PATTERN =
      "(?:^|;)\\s*DECLARE\\s+((?:\"[^\"]+\"|\\x60[^\\x60]+\\x60|"
      + "[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+))\\s+(?:\\w+\\s+){0,4}CURSOR\\s+(?:WITHOUT\\s+HOLD\\s+)?FOR\\b";

  /** Finds the effect constraints. */
  static final String CONSTRAINTS_PATTERN =
      "\\bSET\\s+CONSTRAINTS\\b";

  /** Finds the effect configures, unless the group is autocommit. */
  static final String CONFIGURE_PATTERN =
      "(?:^|;)\\s*(?:USE\\b|SET\\s+(?:NAMES|ROLE|CHARSET|CHARACTER)\\b|"
      + "SET\\s(?:[^;]*,)?\\s*(?:SESSION\\s+|LOCAL\\s+|@@(?:SESSION\\.|LOCAL\\.)?)?(\\w+)\\s*:?=)";

  /** Finds the effect recalls. */
  static final String RECALL_PATTERN =
      "\\b(?:currval\"?\\s*\\(|(?:lastval|LAST_INSERT_ID|ROW_COUNT|FOUND_ROWS)\"?\\s*\\(\\s*\\))";

  /** Matches a text that may name a table whose rows are left over. */
  static final String CLEAR_PATTERN =
      "\\s*(?:CREATE|TRUNCATE|DELETE|DROP)\\b";

  /** Finds a name. The second group shows that it is called. */
  static final String WORD_PATTERN =
      "((?:\"[^\"]+\"|\\x60[^\\x60]+\\x60|[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+))(\\s*\\()?";

  /** Finds a setting's name in a whole text, in either group. A final dot marks a prefix. */
  static final String SETTING_NAME_PATTERN =
      "\\b(?:current_setting|set_config)\"?[\\s(]+E?'+([\\w.]+)'|(?:^|[;()'$]|\\b(?:BEGIN|ATOMIC|"
      + "THEN|ELSE|LOOP|ANALYZE)\\b)\\s*(?:SHOW|RESET|SET(?:\\s+LOCAL|\\s+SESSION)?)\\s+\"?([\\w.]+)";

  /** Finds a word in a whole text or parameter that may be a setting's name or suffix. */
  static final String QUOTED_NAME_PATTERN =
      "(?:^|[\"'{,])([A-Z_][\\w.]{0,126})";

  /** Precedes READ_CATALOG, after BEGIN_READ. UNDO_READ and END_READ follow. */
  static final String PREPARE_CATALOG_READ =
      "SET LOCAL jit = off";

  /** Precedes READ_CATALOG too. A helper's timeout is meant for its own statements. */
  static final String LIFT_TIMEOUT =
      "SET LOCAL statement_timeout = 0";

  /** Takes the last version. Returns key, effect and argument; only the version if it is the same. */
  static final String READ_CATALOG =
      "WITH RECURSIVE temporary AS (SELECT DISTINCT pg_catalog.lower(relname) AS key FROM "
      + "pg_catalog.pg_namespace n JOIN pg_catalog.pg_depend ON refclassid = n.tableoid AND "
      + "refobjid = n.oid JOIN pg_catalog.pg_class c ON c.oid = objid AND classid = c.tableoid "
      + "WHERE pg_catalog.starts_with(nspname, 'pg_temp_') AND relkind IN ('r', 'p')), version "
      + "AS (SELECT pg_catalog.concat_ws(' ', (SELECT pg_catalog.sum(xmin::text::bigint + "
      + "oid::bigint) FROM pg_catalog.pg_proc WHERE oid >= 16384), (SELECT "
      + "pg_catalog.sum(xmin::text::bigint + oid::bigint) FROM pg_catalog.pg_policy WHERE oid >= "
      + "16384), (SELECT pg_catalog.sum(xmin::text::bigint + oid::bigint) FROM "
      + "pg_catalog.pg_rewrite WHERE oid >= 16384), (SELECT pg_catalog.sum(xmin::text::bigint + "
      + "oid::bigint) FROM pg_catalog.pg_attrdef WHERE oid >= 16384), (SELECT "
      + "pg_catalog.sum(xmin::text::bigint + oid::bigint) FROM pg_catalog.pg_trigger WHERE oid "
      + ">= 16384), (SELECT pg_catalog.sum(pg_catalog.hashtext(key)) FROM temporary), 1) AS "
      + "number), routine AS (SELECT pg_catalog.lower(proname) AS key, prosrc, prosqlbody FROM "
      + "pg_catalog.pg_proc WHERE oid >= 16384 AND prolang NOT IN (12, 13) AND "
      + "pronamespace::pg_catalog.regnamespace::text <> 'gavel'), tree (key, source) AS (SELECT "
      + "key, prosqlbody::text FROM routine WHERE prosqlbody IS NOT NULL UNION SELECT '*', "
      + "pg_catalog.concat(polqual, polwithcheck) FROM pg_catalog.pg_policy UNION SELECT '*', "
      + "ev_action::text FROM pg_catalog.pg_rewrite WHERE oid >= 16384 UNION SELECT '*', "
      + "adbin::text FROM pg_catalog.pg_attrdef WHERE oid >= 16384), code (key, source) AS ( "
      + "SELECT key, pg_catalog.regexp_replace(pg_catalog.regexp_replace(prosrc, E'--[^\\\\n]*', ' "
      + "', 'g'), '/[*].*?[*]/', ' ', 'g') FROM routine UNION SELECT key, proname || '(' FROM "
      + "tree, pg_catalog.regexp_matches(source, E':funcid (\\\\d+)', 'gi') AS m JOIN "
      + "pg_catalog.pg_proc ON oid = m[1]::pg_catalog.oid UNION SELECT key, 'FOR UPDATE' FROM "
      + "tree WHERE source ~ ':hasForUpdate true' UNION SELECT key, 'UPDATE SET' FROM tree WHERE "
      + "source ~ ':commandType [245] |:action 2 '), edge (key, target, is_trigger) AS "
      + "MATERIALIZED ( SELECT key, pg_catalog.lower(pg_catalog.btrim(m[1], '\"')), false FROM "
      + "code, pg_catalog.regexp_matches(source, E'((?:\"[^\"]+\"|[\\\\w\\\\044]+))\\\\s*\\\\(', 'gi') AS m "
      + "UNION SELECT key, pg_catalog.lower(pg_catalog.btrim(m[2], '\"')), false FROM code, "
      + "pg_catalog.regexp_matches(source, "
      + "E'(?:^|[;()''\\\\044]|\\\\y(?:BEGIN|ATOMIC|THEN|ELSE|LOOP|ANALYZE)\\\\y)\\\\s*(?:UPDATE\\\\s+SET\\\\y|(?:(INSERT|COPY)|UPDATE|DELETE|MERGE|REPLACE|TRUNCATE)\\\\s+(?:(?:LOW_PRIORITY|QUICK|IGNORE|INTO|FROM|TABLE|ONLY)\\\\s+){0,4}(?:(?:\"[^\"]+\"|[\\\\w\\\\044]+)\\\\s*\\\\.\\\\s*){0,2}((?:\"[^\"]+\"|[\\\\w\\\\044]+)))', "
      + "'gi') AS m UNION SELECT pg_catalog.lower(relname), pg_catalog.lower(proname), true FROM "
      + "pg_catalog.pg_trigger JOIN pg_catalog.pg_class c ON c.oid = tgrelid JOIN "
      + "pg_catalog.pg_proc p ON p.oid = tgfoid WHERE NOT tgisinternal), direct (key, effect, "
      + "argument) AS ( SELECT key, 'sets', '' FROM code WHERE source ~* "
      + "E'\\\\yset_config\"?\\\\s*\\\\(|(?:^|[;()''\\\\044]|\\\\y(?:BEGIN|ATOMIC|THEN|ELSE|LOOP|ANALYZE)\\\\y)\\\\s*(?:RE)?SET\\\\s' "
      + "UNION SELECT key, 'locks', '' FROM code WHERE source ~* "
      + "E'\\\\yFOR\\\\s+(?:(?:NO\\\\s+)?KEY\\\\s+)?(?:UPDATE|SHARE)\\\\y|\\\\yLOCK\\\\s+(?:TABLES?|IN\\\\s+SHARE)\\\\y|(?:^|;)\\\\s*LOCK\\\\s' "
      + "UNION SELECT key, 'constraints', '' FROM code WHERE source ~* "
      + "E'\\\\ySET\\\\s+CONSTRAINTS\\\\y' UNION SELECT key, 'advises', CASE WHEN m[1] IS NULL THEN "
      + "'session' ELSE '' END FROM code, pg_catalog.regexp_matches(source, "
      + "E'\\\\y(?:pg_(?:try_)?advisory_(xact_)?lock(?:_shared)?|GET_LOCK)\"?\\\\s*\\\\(', 'gi') AS m "
      + "UNION SELECT key, 'changes', '' FROM code, pg_catalog.regexp_matches(source, "
      + "E'(?:^|[;()''\\\\044]|\\\\y(?:BEGIN|ATOMIC|THEN|ELSE|LOOP|ANALYZE)\\\\y)\\\\s*(?:UPDATE\\\\s+SET\\\\y|(?:(INSERT|COPY)|UPDATE|DELETE|MERGE|REPLACE|TRUNCATE)\\\\s+(?:(?:LOW_PRIORITY|QUICK|IGNORE|INTO|FROM|TABLE|ONLY)\\\\s+){0,4}(?:(?:\"[^\"]+\"|[\\\\w\\\\044]+)\\\\s*\\\\.\\\\s*){0,2}((?:\"[^\"]+\"|[\\\\w\\\\044]+)))', "
      + "'gi') AS m WHERE m[1] IS NULL UNION SELECT key, 'changes', '' FROM code WHERE source ~* "
      + "E'\\\\y(?:DO|DUPLICATE\\\\s+KEY)\\\\s+UPDATE\\\\y' UNION SELECT key, CASE "
      + "pg_catalog.upper(m[2]) WHEN 'DROP' THEN 'drops' WHEN 'DELETE' THEN 'empties' ELSE "
      + "'keeps' END, pg_catalog.lower(pg_catalog.btrim(m[1], '\"')) FROM code, "
      + "pg_catalog.regexp_matches(source, "
      + "E'\\\\yCREATE\\\\s+(?:(?:GLOBAL\\\\s+|LOCAL\\\\s+)?TEMP(?:ORARY)?\\\\s+TABLE\\\\s+(?:IF\\\\s+NOT\\\\s+EXISTS\\\\s+)?|TABLE\\\\s+(?:IF\\\\s+NOT\\\\s+EXISTS\\\\s+)?\"?pg_temp\"?\\\\.)(?:(?:\"[^\"]+\"|[\\\\w\\\\044]+)\\\\s*\\\\.\\\\s*){0,2}((?:\"[^\"]+\"|[\\\\w\\\\044]+))(?:[^;]*\\\\yON\\\\s+COMMIT\\\\s+(DROP|DELETE)\\\\y)?', "
      + "'gi') AS m UNION SELECT key, 'fills', key FROM temporary), inherited (key, effect, "
      + "argument) AS ( SELECT key COLLATE \"C\", effect, argument COLLATE \"C\" FROM direct UNION "
      + "SELECT e.key COLLATE \"C\", CASE WHEN is_trigger AND effect IN ('locks', 'advises') THEN "
      + "'changes' ELSE effect END, argument FROM inherited i JOIN edge e ON target = i.key "
      + "COLLATE \"C\"), setting (name) AS ( SELECT pg_catalog.lower(coalesce(m[1], m[2])) COLLATE "
      + "\"C\" FROM code, pg_catalog.regexp_matches(source, "
      + "E'\\\\y(?:current_setting|set_config)\"?[\\\\s(]+E?''+([\\\\w.]+)''|(?:^|[;()''\\\\044]|\\\\y(?:BEGIN|ATOMIC|THEN|ELSE|LOOP|ANALYZE)\\\\y)\\\\s*(?:SHOW|RESET|SET(?:\\\\s+LOCAL|\\\\s+SESSION)?)\\\\s+\"?([\\\\w.]+)', "
      + "'gi') AS m UNION SELECT "
      + "pg_catalog.lower(pg_catalog.string_agg(pg_catalog.chr(byte::int), '' ORDER BY i)) FROM "
      + "(SELECT DISTINCT m[1] AS bytes FROM tree, pg_catalog.regexp_matches(source, E':funcid "
      + "(?:2077|2078|3294) [^[]*\\\\[(?: -?\\\\d+){4} ([-\\\\d ]*) \\\\]', 'gi') AS m) AS literal, "
      + "pg_catalog.unnest(pg_catalog.string_to_array(bytes, ' ')) WITH ORDINALITY AS b (byte, "
      + "i) WHERE byte::int BETWEEN 1 AND 127 GROUP BY bytes) SELECT '', 'version', number FROM "
      + "version UNION ALL SELECT * FROM ( SELECT key, effect, argument FROM inherited WHERE key "
      + "<> '*' OR effect = 'sets' UNION ALL SELECT '', 'name', name FROM setting WHERE name !~ "
      + "'[^a-z0-9_.]' AND (pg_catalog.strpos(name, '.') > 1 OR name IN ( SELECT "
      + "pg_catalog.lower(name) FROM pg_catalog.pg_settings WHERE context = 'user' OR name = "
      + "'session_replication_role')) ) AS found WHERE (SELECT number FROM version) <> $1";

  /** Takes names with spaces between them. Returns names and values. */
  static final String READ_SETTINGS =
      "SELECT name, coalesce(pg_catalog.current_setting(name, true), '') FROM "
      + "pg_catalog.unnest(pg_catalog.string_to_array($1, ' ')) AS name";

  /** Takes a name as a literal, and empties it. Takes the snapshot. */
  static final String RESET_SETTING =
      "SELECT WHERE CASE WHEN pg_catalog.set_config($1, NULL, true) = '' THEN false WHEN "
      + "EXISTS (SELECT FROM pg_catalog.pg_settings WHERE pg_catalog.lower(name) = $1) THEN "
      + "false ELSE pg_catalog.set_config($1, '', true) IS NULL END";

  /** Takes a JSON array of pairs of effect and name. Returns the statements to run. */
  static final String LIST_CLEANUP =
      "WITH item AS (SELECT DISTINCT e ->> 0 AS effect, e ->> 1 AS name FROM "
      + "pg_catalog.json_array_elements($1::pg_catalog.json) AS e), own AS (SELECT effect, name, "
      + "'pg_temp.' || pg_catalog.quote_ident(relname) AS path FROM item JOIN "
      + "pg_catalog.pg_class c ON pg_catalog.lower(relname) = name WHERE relkind IN ('r', 'p') "
      + "AND c.oid IN (SELECT objid FROM pg_catalog.pg_depend WHERE refclassid = "
      + "'pg_catalog.pg_namespace'::pg_catalog.regclass AND refobjid = "
      + "pg_catalog.pg_my_temp_schema())) SELECT command FROM ( SELECT 1, 'CLOSE ' || "
      + "pg_catalog.quote_ident(c.name) FROM item JOIN pg_catalog.pg_cursors c ON "
      + "pg_catalog.lower(c.name) = item.name WHERE effect = 'cursor' AND NOT is_holdable UNION "
      + "ALL SELECT 2, 'SET CONSTRAINTS ALL DEFERRED' FROM item WHERE effect = 'constraints' "
      + "UNION ALL SELECT 3, 'SET CONSTRAINTS ' || pg_catalog.string_agg(path, ', ') || ' "
      + "IMMEDIATE' FROM (SELECT connamespace::pg_catalog.regnamespace || '.' || "
      + "pg_catalog.quote_ident(conname) FROM pg_catalog.pg_constraint WHERE condeferrable AND "
      + "EXISTS (SELECT FROM item WHERE effect = 'constraints') AND "
      + "pg_catalog.has_schema_privilege(connamespace, 'USAGE') AND NOT "
      + "pg_catalog.pg_is_other_temp_schema(connamespace) GROUP BY connamespace, conname HAVING "
      + "NOT pg_catalog.bool_or(condeferred)) AS c (path) UNION ALL SELECT 4, 'TRUNCATE ' || "
      + "pg_catalog.string_agg(path, ', ') FROM own WHERE effect = 'empties' UNION ALL SELECT 5, "
      + "'SELECT ' || pg_catalog.quote_literal(name) || ' FROM ' || path || ' LIMIT 1' FROM own "
      + "WHERE effect = 'fills' UNION ALL SELECT 6, 'DROP TABLE ' || pg_catalog.string_agg(path, "
      + "', ') || ' CASCADE' FROM own WHERE effect = 'drops' ) AS step (number, command) WHERE "
      + "command IS NOT NULL ORDER BY number";
}
