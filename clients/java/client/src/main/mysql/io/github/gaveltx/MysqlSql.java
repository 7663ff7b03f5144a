// Code generated from internal/mysql/branchsql. DO NOT EDIT.
package io.github.gaveltx;

import java.util.List;
import java.util.Map;
import java.util.Set;

/** The SQL, the error numbers and the limits of a branch at MySQL and MariaDB. */
final class MysqlSql {
  private MysqlSql() {}

  /**
   * Fails with IN_TRANSACTION if a transaction is open. Otherwise it sets the level of the
   * next transaction, until COMMIT or ROLLBACK.
   */
  static final String CHECK_IDLE =
      "SET TRANSACTION ISOLATION LEVEL READ COMMITTED";

  /**
   * Returns version, database, read_only, flush setting, log_bin, whether the binary log is
   * synced, whether the server and the session log statements, server_id, session, whether
   * XA PREPARE detaches, wait_timeout, autocommit, fingerprint, the database's number, and
   * the mark of the server's run.
   */
  static final String READ_SERVER =
      "SELECT @@version, CAST(COALESCE(DATABASE(), '') AS BINARY), @@read_only, "
      + "@@innodb_flush_log_at_trx_commit, @@log_bin, @@sync_binlog = 1, @@log_bin AND "
      + "@@global.binlog_format = 'STATEMENT', @@log_bin AND @@session.binlog_format = "
      + "'STATEMENT', @@server_id, CONNECTION_ID(), 0 /*!80029 + @@xa_detach_on_prepare */, "
      + "@@session.wait_timeout, @@autocommit, CRC32(CONCAT_WS(',', CONNECTION_ID(), "
      + "CAST(COALESCE(DATABASE(), '') AS BINARY), @@server_id, @@read_only, "
      + "@@innodb_flush_log_at_trx_commit, @@global.binlog_format, @@session.binlog_format, 0 "
      + "/*!80029 + @@xa_detach_on_prepare */)), GREATEST(CRC32(CAST(COALESCE(DATABASE(), '') AS "
      + "BINARY)), 1), UUID_SHORT()";

  /**
   * Is READ_SERVER with system, position, and whether the database has opted in as a
   * delegate. It precedes XA START, because a SERIALIZABLE branch would keep the row locked.
   */
  static final String IDENTIFY =
      READ_SERVER + ", `system`, high, EXISTS (SELECT 1 FROM gavel.branch WHERE name = CONCAT('delegate.', "
      + "GREATEST(CRC32(CAST(COALESCE(DATABASE(), '') AS BINARY)), 1))) FROM gavel.identity";

  /**
   * Replaces IDENTIFY after NO_ACCESS. An account that may not read gavel.branch can still
   * use XA.
   */
  static final String IDENTIFY_WITHOUT_OPT_IN =
      READ_SERVER + ", `system`, high, 0 FROM gavel.identity";

  /**
   * Returns whether this account can write a durable marker. It is slow, so it is sent only
   * if IDENTIFY reports the opt-in.
   */
  static final String CAN_DELEGATE =
      "SELECT COUNT(*) > 0 AND (NOT @@log_bin OR @@sync_binlog = 1) FROM "
      + "information_schema.columns WHERE table_schema = 'gavel' AND table_name = 'marker' AND "
      + "column_name = 'txid' AND LOCATE('insert', privileges)";

  /** Commits an ordinary transaction, whatever completion_type is. */
  static final String COMMIT =
      "COMMIT AND NO CHAIN NO RELEASE";

  /** Rolls an ordinary transaction back. */
  static final String ROLLBACK =
      "ROLLBACK AND NO CHAIN NO RELEASE";

  /**
   * Takes name, fingerprint, the session's wait_timeout, and the idle limit in seconds.
   * Gets the branch's user lock. After CHECK_FAILED nothing has changed.
   */
  static final String LOCK =
      "SET SESSION wait_timeout = IF(~0 + ((IF(CRC32(CONCAT_WS(',', CONNECTION_ID(), "
      + "CAST(COALESCE(DATABASE(), '') AS BINARY), @@server_id, @@read_only, "
      + "@@innodb_flush_log_at_trx_commit, @@global.binlog_format, @@session.binlog_format, 0 "
      + "/*!80029 + @@xa_detach_on_prepare */)) = $2 AND @@session.wait_timeout = $3, "
      + "GET_LOCK($1, 0), 0)) IS NOT TRUE) = 0, 0, LEAST($3, $4)) /*M! , @gavel_idle = "
      + "@@idle_transaction_timeout, @gavel_idle_read = @@idle_readonly_transaction_timeout, "
      + "@gavel_idle_write = @@idle_write_transaction_timeout, idle_transaction_timeout = "
      + "LEAST(@@idle_transaction_timeout, $4), idle_readonly_transaction_timeout = "
      + "LEAST(@@idle_readonly_transaction_timeout, $4), idle_write_transaction_timeout = "
      + "LEAST(@@idle_write_transaction_timeout, $4) */";

  /** Takes name and fingerprint. The generated key is the xid. */
  static final String INSERT_ROW =
      "INSERT INTO gavel.branch (name, db, connection, user) VALUES ($1, COALESCE(DATABASE(), "
      + "''), IF(~0 + ((CRC32(CONCAT_WS(',', CONNECTION_ID(), CAST(COALESCE(DATABASE(), '') AS "
      + "BINARY), @@server_id, @@read_only, @@innodb_flush_log_at_trx_commit, "
      + "@@global.binlog_format, @@session.binlog_format, 0 /*!80029 + @@xa_detach_on_prepare "
      + "*/)) = $2 AND (@gavel_insert_id := LAST_INSERT_ID()) IS NOT NULL) IS NOT TRUE) = 0, 0, "
      + "IF(0 /*!80029 + @@xa_detach_on_prepare */, 0, CONNECTION_ID())), CURRENT_USER())";

  /** Is INSERT_ROW for an ordinary transaction. */
  static final String INSERT_DELEGATE_ROW =
      "INSERT INTO gavel.branch (name, db, connection, user) VALUES ($1, COALESCE(DATABASE(), "
      + "''), IF(~0 + ((CRC32(CONCAT_WS(',', CONNECTION_ID(), CAST(COALESCE(DATABASE(), '') AS "
      + "BINARY), @@server_id, @@read_only, @@innodb_flush_log_at_trx_commit, "
      + "@@global.binlog_format, @@session.binlog_format, 0 /*!80029 + @@xa_detach_on_prepare "
      + "*/)) = $2 AND (@gavel_insert_id := LAST_INSERT_ID()) IS NOT NULL) IS NOT TRUE) = 0, 0, "
      + "4294967295), CURRENT_USER())";

  /**
   * Takes name, fingerprint, the transaction's id, and the grant's decision as a
   * hexadecimal literal. It must affect one row.
   */
  static final String INSERT_MARKER =
      "INSERT INTO gavel.marker (txid, db, decision) VALUES ($3, IF(~0 + "
      + "((CRC32(CONCAT_WS(',', CONNECTION_ID(), CAST(COALESCE(DATABASE(), '') AS BINARY), "
      + "@@server_id, @@read_only, @@innodb_flush_log_at_trx_commit, @@global.binlog_format, "
      + "@@session.binlog_format, 0 /*!80029 + @@xa_detach_on_prepare */)) = $2 AND "
      + "IS_USED_LOCK($1) = CONNECTION_ID() AND CAST(@@read_only AS CHAR) IN ('0', 'OFF') AND "
      + "@@innodb_flush_log_at_trx_commit = 1 AND (NOT @@log_bin OR @@sync_binlog = 1)) IS NOT "
      + "TRUE) = 0, 0, GREATEST(CRC32(CAST(COALESCE(DATABASE(), '') AS BINARY)), 1)), HEX($4))";

  /**
   * Takes name, the database's number and the session's wait_timeout. Undoes LOCK, and
   * restores the LAST_INSERT_ID() from before INSERT_ROW. It fails in a session without the
   * user lock.
   */
  static final String UNLOCK =
      "SET SESSION wait_timeout = IF(~0 + ((IF(GREATEST(CRC32(CAST(COALESCE(DATABASE(), '') AS "
      + "BINARY)), 1) = $2, RELEASE_LOCK($1), 0)) IS NOT TRUE) = 0, 0, $3), last_insert_id = "
      + "COALESCE(CAST(@gavel_insert_id AS UNSIGNED), LAST_INSERT_ID()), @gavel_insert_id = NULL "
      + "/*M! , idle_transaction_timeout = IF(@gavel_idle, @gavel_idle, "
      + "@@idle_transaction_timeout), idle_readonly_transaction_timeout = IF(@gavel_idle_read, "
      + "@gavel_idle_read, @@idle_readonly_transaction_timeout), idle_write_transaction_timeout "
      + "= IF(@gavel_idle_write, @gavel_idle_write, @@idle_write_transaction_timeout) */";

  /** Marks the start of an ordinary transaction. */
  static final String SET_GUARD =
      "SAVEPOINT gavel_guard";

  /** Fails if the transaction of SET_GUARD has ended. */
  static final String CHECK_GUARD =
      "RELEASE SAVEPOINT gavel_guard";

  /** Precedes a statement that can hide a commit. */
  static final String SET_CALL_GUARD =
      "SAVEPOINT gavel_call";

  /** Fails if the transaction has ended since then. */
  static final String CHECK_CALL_GUARD =
      "RELEASE SAVEPOINT gavel_call";

  /** Counts statements that may commit, including each SET. */
  static final String COUNT_COMMITS =
      "SHOW SESSION STATUS WHERE Variable_name = 'Com_commit' OR Value <> '0' AND "
      + "Variable_name RLIKE '^Com_' AND Variable_name NOT RLIKE 'temporary|savepoint|signal|"
      + "^Com_(select|insert|update|delete|replace|load|do|show|get|rollback|call|compound|stmt|"
      + "prepare|execute|dealloc|empty|admin|change_db)' /*M! OR Variable_name = "
      + "'Innodb_bulk_operations' AND (@gavel_bulks := Value + 0) < 0 */";

  /** Counts statements that XA refuses, even within a procedure. */
  static final String COUNT_ENDS =
      "SHOW SESSION STATUS WHERE Variable_name = 'Com_commit' OR Value <> '0' AND "
      + "Variable_name RLIKE '^Com_(begin|rollback|truncate|lock_tables|analyze|check|flush|"
      + "optimize|repair|reset|set_password|(alter|create|drop|rename|grant|revoke|install|"
      + "uninstall).*)$' AND Variable_name NOT RLIKE 'temporary' /*!80029 AND "
      + "(@@xa_detach_on_prepare OR Variable_name NOT RLIKE '(create|drop)_table$') */ /*M! OR "
      + "Variable_name = 'Innodb_bulk_operations' AND (@gavel_bulks := Value + 0) < 0 */";

  /**
   * Starts a comment that only MySQL executes, or no server. It is case-sensitive, and
   * matches anywhere.
   */
  static final String SKIPPED_BY_MARIADB =
      "/\\*(?:!(?:5[7-9]|[6-9]\\d)\\d{3}|M?![2-9]\\d{5})";

  /** Is SKIPPED_BY_MARIADB for MySQL. */
  static final String SKIPPED_BY_MYSQL =
      "/\\*(?:M!|!99999)";

  /** Precedes the first keyword. SET STATEMENT can run any statement. */
  static final String PREFIX =
      "[(\\s]*(?:SET\\s+STATEMENT\\b.*?\\bFOR\\b[(\\s]*)*";

  /** The statements after this statement may never run, so their effect is at most CALLS. */
  static final String CONDITIONAL =
      "(?:BEGIN\\s+(?:NOT\\s+ATOMIC\\s+)?)?(?:IF|CASE|WHILE|FOR)\\b";

  /** Matches a statement that may read or change the setting. */
  static final String SETS_CHECKS =
      "\\s*(?:SET|IF|ELSE|ELSEIF|CASE|WHEN|WHILE|FOR|LOOP|REPEAT)\\b.*\\bunique_checks\\b";

  /** The setting ends with the statement. */
  static final String SETS_FOR_STATEMENT =
      "\\s*SET\\s+STATEMENT\\b";

  /** Matches each statement but a SET without function calls. */
  static final String MAY_WRITE =
      "\\s*(?:[^\\sS]|S[^E]|SE[^T]|SET\\s+STATEMENT\\b|.*\\()";

  /** The client sends nothing before a text that starts so, and the count stays. */
  static final String READS_ROW_COUNT =
      ".*\\bROW_COUNT\\b";

  /**
   * Makes the statement after it fail with CHECK_FAILED if MariaDB's unique_checks is off.
   * Nothing has changed then.
   */
  static final String REQUIRE_CHECKS =
      "/*M!100600 SET STATEMENT unique_checks = ~0 + (NOT @@unique_checks) > 0 FOR */ ";

  /** Saves the program's setting, and turns it on. */
  static final String OVERRIDE_CHECKS =
      "SET @gavel_unique_checks = @@unique_checks, unique_checks = 1";

  /** Undoes OVERRIDE_CHECKS. */
  static final String RESTORE_CHECKS =
      "SET unique_checks = (@gavel_unique_checks IS NOT FALSE AND @@unique_checks)";

  /** Ends an earlier bulk insert. It may fail with NO_SAVEPOINTS. */
  static final String SET_BULK_GUARD =
      "SAVEPOINT gavel_bulk";

  /**
   * Fails if work before SET_BULK_GUARD is undone. Only one write may lie between the two,
   * and it must have failed.
   */
  static final String CHECK_BULK_GUARD =
      "ROLLBACK TO SAVEPOINT gavel_bulk";

  /** Saves the server's number of bulk inserts. */
  static final String COUNT_BULKS =
      "DO @gavel_bulks := (SELECT variable_value + 0 FROM information_schema.global_status "
      + "WHERE variable_name = 'INNODB_BULK_OPERATIONS')";

  /**
   * Fails if any session has begun a bulk insert since COUNT_BULKS, COUNT_ENDS or
   * COUNT_COMMITS.
   */
  static final String CHECK_BULKS =
      "IF (SELECT variable_value + 0 FROM information_schema.global_status WHERE variable_name "
      + "= 'INNODB_BULK_OPERATIONS') > @gavel_bulks THEN SIGNAL SQLSTATE '45000' SET "
      + "MESSAGE_TEXT = 'a bulk insert has begun'; END IF";

  /** Is CHECK_BULKS if the session's checks are off. */
  static final String CHECK_CALL_BULKS =
      "IF NOT (@@unique_checks OR @@foreign_key_checks) THEN IF (SELECT variable_value + 0 "
      + "FROM information_schema.global_status WHERE variable_name = 'INNODB_BULK_OPERATIONS') > "
      + "@gavel_bulks THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'a bulk insert has begun'; "
      + "END IF; END IF";

  /** Is the message after one of the three checks has failed. */
  static final String BULK_UNDONE =
      "MariaDB may have undone earlier statements of the transaction, as it does after an "
      + "error while an empty table is filled with unique_checks and foreign_key_checks off: "
      + "leave unique_checks on";

  /** The formatID of gavel's XIDs. */
  static final int XID_FORMAT = 1196837937;

  /** XAER_NOTA. It proves no outcome. */
  static final int UNKNOWN_XID = 1397;

  /** The branch's state does not allow the statement. */
  static final int WRONG_XA_STATE = 1399;

  /** XA START has found an open transaction. */
  static final int OUTSIDE_XA = 1400;

  /** SET TRANSACTION has found an open transaction. */
  static final int IN_TRANSACTION = 1568;

  /** The check within one of these statements has failed. */
  static final int CHECK_FAILED = 1690;

  /** INSERT_MARKER has found the coordinator's marker. */
  static final int DUPLICATE_KEY = 1062;

  /** The server is read-only. A COMMIT with this error has not committed. */
  static final int READ_ONLY = 1290;

  /**
   * SET_CALL_GUARD has failed, because the transaction has used a table of an engine
   * without savepoints, such as Aria.
   */
  static final int NO_SAVEPOINTS = 1178;

  /** CHECK_GUARD has found another transaction. */
  static final int UNKNOWN_SAVEPOINT = 1305;

  /**
   * How long the result of IDENTIFY is cached. The position advances, and a dump can be
   * restored while the connection is open.
   */
  static final int IDENTITY_MILLIS = 1000;

  /**
   * The most time from XA PREPARE to the end of UNLOCK. After it, the adapter may kill the
   * session, so the connection is closed.
   */
  static final int LATE_COMMIT_MILLIS = 1000;

  /** Is LATE_COMMIT_MILLIS for a rollback, which an older adapter may run. */
  static final int LATE_ROLLBACK_MILLIS = 100;

  /** The idle limit is the transaction's remaining whole seconds plus this margin. */
  static final int IDLE_MARGIN_SECONDS = 2;

  /**
   * A row changed after the snapshot, lock timeouts, deadlocks, and NOWAIT. They get the
   * SQLSTATE 40001.
   */
  static final Set<Integer> CONFLICTS = Set.of(1020, 1205, 1213, 1613, 1614, 3572);

  /** A database or table is missing, or the account may not use it. */
  static final Set<Integer> NO_ACCESS = Set.of(1044, 1049, 1142, 1146);

  /** A bulk insert may have found a duplicate key. */
  static final Set<Integer> BULK_ERRORS = Set.of(1030, 1062, 1180);

  /**
   * The server has rolled the transaction back, or the session was interrupted. After
   * another error of the server, the transaction is whole only if CHECK_IDLE fails with
   * IN_TRANSACTION.
   */
  static final Set<Integer> FATAL = Set.of(1020, 1053, 1206, 1213, 1317, 1402, 1613, 1614, 1927);

  /** The statement cannot commit, and may run without a branch name. */
  static final int PLAIN = 0;

  /** The statement cannot commit, but may change its session. */
  static final int KEEPS = 1;

  /** The text does not show whether the statement commits. */
  static final int HIDES = 2;

  /** Is HIDES for a statement that may run a handler for errors. */
  static final int CALLS = 3;

  /** The statement commits or rolls back. XA refuses it. */
  static final int ENDS = 4;

  /** The statement could end even an XA branch. */
  static final int XA = 5;

  /** The first pattern that matches a statement after its PREFIX gives the effect. */
  static final List<Map.Entry<Integer, String>> RULES = List.of(
      Map.entry(PLAIN, "(?:SELECT|INSERT|UPDATE|DELETE|REPLACE|WITH|VALUES|TABLE|DO|SHOW|EXPLAIN|DESCRIBE|DESC|"
      + "SAVEPOINT|RELEASE)\\b|ROLLBACK\\s+(?:WORK\\s+)?TO\\b"),
      Map.entry(PLAIN, "SET foreign_key_checks=[01]$"),
      Map.entry(ENDS, "SET(?:\\b.*(?:[^\\w$@`\"]|@@))?[`\"]?autocommit[`\"]?\\s*:?=.*\\bautocommit[`\"]?\\s*:?="),
      Map.entry(KEEPS, "SET(?:\\b.*(?:[^\\w$@`\"]|@@))?[`\"]?autocommit[`\"]?\\s*:?=\\s*(?:0|OFF|FALSE)\\s*(?:,|$)"),
      Map.entry(ENDS, "SET(?:\\b.*(?:[^\\w$@`\"]|@@))?[`\"]?autocommit[`\"]?\\s*:?=|SET\\s+(?:PASSWORD|"
      + "DEFAULT\\s+ROLE)\\b"),
      Map.entry(KEEPS, "(?:SET|USE|PREPARE|DEALLOCATE|DROP\\s+PREPARE|GET|SIGNAL|KILL|HELP|LOAD\\s+(?:DATA|XML)|"
      + "DROP\\s+TEMPORARY|CREATE\\s+(?:OR\\s+REPLACE\\s+)?TEMPORARY\\s+TABLE)\\b"),
      Map.entry(ENDS, "BEGIN(?:\\s+WORK)?$|(?:COMMIT|ROLLBACK|START|STOP|LOCK|CREATE|ALTER|DROP|RENAME|TRUNCATE|"
      + "IMPORT|GRANT|REVOKE|CHECK|OPTIMIZE|REPAIR|FLUSH|RESET|INSTALL|UNINSTALL|"
      + "ANALYZE\\s+(?:(?:LOCAL|NO_WRITE_TO_BINLOG)\\s+)?TABLES?|CACHE|LOAD\\s+INDEX|CHANGE|BACKUP|"
      + "SHUTDOWN)\\b"),
      Map.entry(XA, "XA\\b"),
      Map.entry(CALLS, ".*\\b(?:CALL|EXECUTE|BEGIN)\\b"),
      Map.entry(HIDES, ""));
}
