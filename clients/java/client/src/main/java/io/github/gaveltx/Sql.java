package io.github.gaveltx;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;

/** The statements of a branch. No setting outlives its transaction, as poolers require. */
final class Sql {
  /** The SQLSTATE with which the guard fails a COMMIT. */
  static final String GUARD_STATE = "42704";

  static final String BRANCH = "SELECT pg_catalog.current_setting('gavel.branch', true)";
  static final String IS_STANDBY = "SELECT pg_catalog.pg_is_in_recovery()::text";
  static final String PUBLISH = "INSERT INTO gavel.message (topic, key, payload, headers) "
      + "VALUES (?, NULLIF(?, ''), ?, ?::text::jsonb)";

  /** One row: how many locks the program has on tables, and how many of them keep writers out. */
  static final String COUNT_LOCKS = """
      SELECT count(*),
        count(*) FILTER (WHERE mode ~ '^(Share|ShareRowExclusive|(Access)?Exclusive)Lock')
      FROM pg_catalog.pg_locks JOIN pg_catalog.pg_class c ON c.oid = relation
      WHERE locktype = 'relation' AND pid = pg_catalog.pg_backend_pid()
        AND relnamespace::regnamespace::text <> 'gavel'
        AND (relation >= 16384 OR mode <> 'AccessShareLock')""";

  /** COMMIT runs a cursor WITH HOLD to its end. This one fails there, so the COMMIT rolls back. */
  private static final String GUARD = "DECLARE gavel_guard NO SCROLL CURSOR WITH HOLD FOR "
      + "SELECT pg_catalog.current_setting('gavel.only_gavel_may_commit')";

  /** A WARNING then shows that a standby may lack the transaction. */
  private static final String DURABLE = """
      pg_catalog.set_config('client_min_messages', 'warning', true),
      pg_catalog.set_config('synchronous_commit',
        CASE pg_catalog.current_setting('synchronous_commit')
        WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, true)""";

  /** Strict reads do not count a commit whose number is in such a lock. Two of them stay. */
  private static final String HOUSEKEEPING = """
      SELECT (SELECT count(pg_catalog.pg_advisory_unlock_shared(classid::int, objid::int)) FROM (
          SELECT classid, objid FROM pg_catalog.pg_locks WHERE locktype = 'advisory'
            AND objsubid = 2 AND classid::int8 >> 16 = 38805 AND pid = pg_catalog.pg_backend_pid()
          ORDER BY classid DESC, objid DESC OFFSET 1) AS old),
        pg_catalog.pg_try_advisory_lock_shared((38805 << 16) | (own >> 32)::int, own::bit(32)::int)
      FROM (SELECT pg_catalog.pg_current_xact_id_if_assigned()::text::int8) AS this (own)
      WHERE own IS NOT NULL""";

  private static final String XID = "pg_catalog.pg_current_xact_id()::text";

  /**
   * It is "" if the branch has written nothing, also not by way of an extension, and its COMMIT has
   * no reason to fail. Such a branch stays open, so a hidden call must no longer write.
   */
  private static final String XID_OF_WRITER = """
      CASE WHEN pg_catalog.current_setting('gavel.branch', true) <> ''
        AND pg_catalog.pg_current_xact_id_if_assigned() IS NULL
        AND pg_catalog.current_setting('transaction_isolation') <> 'serializable'
        AND NOT EXISTS (SELECT FROM pg_catalog.pg_foreign_data_wrapper)
        AND NOT EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname IN ('dblink', 'plproxy',
          'pg_net', 'http', 'citus', 'pg_cron', 'pg_background', 'timescaledb'))
        AND NOT EXISTS (SELECT FROM pg_catalog.pg_language
          WHERE NOT lanpltrusted AND lanname NOT IN ('internal', 'c'))
      THEN pg_catalog.left(pg_catalog.set_config('transaction_read_only', 'on', true), 0)
      ELSE\s""" + XID + " END";

  private Sql() {}

  /** Returns a whole transaction, but for its BEGIN. It waits for the branches of older holders. */
  static String raiseFences(List<Lock> locks, Duration left) {
    List<String> calls = new ArrayList<>();
    locks.forEach(lock -> calls.add("gavel.raise_fence" + arguments(lock)));
    return "SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE; SET LOCAL lock_timeout = "
        + left.toMillis() + "; SET LOCAL gavel.log = " + literal(locks.get(0).log)
        + "; SELECT " + String.join(", ", calls) + ", " + DURABLE + "; " + HOUSEKEEPING + "; COMMIT";
  }

  /** Returns two texts: the modes and first, which precede the snapshot, and the guard. */
  static List<String> begin(String id, Slot slot, Options.Isolation isolation, List<String> first,
      List<Lock> locks, Duration left, boolean wasOpen) {
    List<String> statements = new ArrayList<>();
    if (isolation != Options.Isolation.DEFAULT) {
      statements.add("SET TRANSACTION ISOLATION LEVEL " + isolation.name().replace('_', ' '));
    }
    statements.addAll(first);
    if (slot.readOnly()) {
      statements.add("SET TRANSACTION READ ONLY");
    }
    List<String> calls = new ArrayList<>();
    calls.add("pg_catalog.set_config('gavel.branch', " + literal(slot.name()) + ", true)");
    calls.add(limit("statement_timeout", left));
    calls.add(limit("idle_in_transaction_session_timeout", left));
    if (!id.isEmpty()) {
      calls.add(tag(id));
    }
    locks.forEach(lock -> calls.add("gavel.check_fence" + arguments(lock)));
    String guard = "SELECT " + String.join(", ", calls) + "; " + GUARD;
    if (!slot.readOnly() && (wasOpen || !first.isEmpty())) {
      guard = refuseEarlyNumber(wasOpen) + guard;
    }
    return List.of(String.join("; ", statements), guard);
  }

  /** Refuses a SERIALIZABLE branch that got its number before its snapshot. */
  private static String refuseEarlyNumber(boolean mayHaveQueried) {
    // The branch has an ACCESS EXCLUSIVE lock that does not come from its own DDL.
    String holdsTable = "EXISTS (SELECT FROM pg_catalog.pg_locks "
        + "JOIN pg_catalog.pg_class c ON c.oid = relation "
        + "WHERE locktype = 'relation' AND pid = pg_catalog.pg_backend_pid() "
        + "AND mode = 'AccessExclusiveLock' "
        + "AND c.xmin <> pg_catalog.pg_current_xact_id()::xid)";
    // Before the first query, only a lock can have assigned the number.
    return "DO $$BEGIN "
        + "IF pg_catalog.current_setting('transaction_isolation') = 'serializable' "
        + "AND pg_catalog.pg_current_xact_id_if_assigned() IS NOT NULL THEN "
        + "IF " + (mayHaveQueried ? holdsTable : "true") + " THEN "
        + "RAISE 'a SERIALIZABLE branch that starts with an ACCESS EXCLUSIVE lock cannot be "
        + "prepared, because PostgreSQL would keep its predicate locks: lock the table "
        + "IN EXCLUSIVE MODE' USING ERRCODE = 'feature_not_supported'; END IF; END IF;"
        + " END$$; ";
  }

  /** Limits a wait at the server, for a process that is paused. A shorter limit stays. */
  private static String limit(String setting, Duration left) {
    String current = "pg_catalog.current_setting('" + setting + "')";
    String limit = "'" + (left.toMillis() + 1000) + "ms'";
    return "pg_catalog.set_config('" + setting + "', CASE WHEN " + current + "::interval BETWEEN "
        + "'1ms' AND " + limit + " THEN " + current + " ELSE " + limit + " END, true)";
  }

  /** The advisory lock shows the coordinator whose session holds a row. */
  static String tag(String id) {
    String digits = id.replace("-", "");
    int log = Integer.parseUnsignedInt(digits.substring(7, 12) + digits.substring(13, 16), 16);
    int sequence = Integer.parseUnsignedInt(digits.substring(24), 16);
    return "pg_catalog.pg_advisory_xact_lock_shared(" + (log & Integer.MAX_VALUE) + ", '" + sequence
        + "'::int)";
  }

  /**
   * Returns one row: branch, right of the finisher, xid, system, database, timeline. Unless readers
   * are prepared, their xid is "".
   */
  static String inspect(Slot slot, boolean preparesReaders) {
    String canFinish = slot.finisher().isEmpty() ? "true" : "pg_catalog.pg_has_role("
        + literal(slot.finisher()) + ", current_user, CASE WHEN pg_catalog.current_setting("
        + "'server_version_num')::int >= 160000 THEN 'SET' ELSE 'MEMBER' END)";
    String role = slot.owner().isEmpty()
        ? ""
        : "SET LOCAL ROLE \"" + slot.owner().replace("\"", "\"\"") + "\"; ";
    // Deferred triggers must run as the application's role.
    return "SET CONSTRAINTS ALL IMMEDIATE; " + role + BRANCH + ", (" + canFinish + ")::text, "
        + (preparesReaders ? XID : XID_OF_WRITER) + ", " + """
        (pg_catalog.pg_control_system()).system_identifier::text,
        pg_catalog.split_part(pg_catalog.pg_relation_filepath('pg_catalog.pg_class'), '/', -2),
        """ + walColumn("pg_catalog.substr("
            + "pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_flush_lsn()), 1, 8)")
        + ", " + DURABLE;
  }

  /** Returns one row with the position of the log. */
  static String prepare(Slot slot) {
    return "CLOSE gavel_guard; PREPARE TRANSACTION " + literal(slot.name())
        + "; SELECT " + walColumn("(pg_catalog.pg_current_wal_flush_lsn() - '0/0')::text");
  }

  /** A server with this role may refuse the functions of its WAL. Timeline and position are 0. */
  private static String walColumn(String column) {
    return "CASE WHEN pg_catalog.to_regrole('gavel_lossless') IS NULL THEN " + column
        + " ELSE '0' END";
  }

  private static String arguments(Lock lock) {
    return "(" + literal(lock.name()) + ", " + lock.token() + ")";
  }

  /** The form with E does not depend on standard_conforming_strings. */
  static String literal(String text) {
    return "E'" + text.replace("\\", "\\\\").replace("'", "''") + "'";
  }
}
