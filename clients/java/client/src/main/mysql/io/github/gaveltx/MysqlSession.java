package io.github.gaveltx;

import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;

/**
 * The session of one branch at MySQL or MariaDB. The facts about its server are cached for each
 * physical connection. The statements that rely on the cache verify a fingerprint of those facts.
 */
final class MysqlSession {
  /** System and position are the columns of gavel.identity. The position is null if unread. */
  private record Facts(MysqlServer server, long system, String position, Deadline expiry) {}

  private static final Map<Connection, Facts> CACHE =
      Collections.synchronizedMap(new WeakHashMap<>());

  private final Wrapped wrapped;
  private volatile Facts facts;

  MysqlSession(Wrapped wrapped) {
    this.wrapped = wrapped;
  }

  /** Returns null until the server is identified. */
  MysqlServer server() {
    return facts == null ? null : facts.server;
  }

  /** Reports whether the cache has recent facts that fit the slot. */
  boolean loadCached(Slot slot) {
    facts = CACHE.get(wrapped.driver());
    return facts != null && !facts.expiry.hasPassed()
        && (!mayPrepare(slot) || facts.position != null && isRegistered(slot));
  }

  /** Reads the facts. It fails with {@link MysqlSql#IN_TRANSACTION} within a transaction. */
  void identify(Slot slot) throws SQLException {
    query(MysqlSql.CHECK_IDLE);
    Deadline expiry = Deadline.after(Duration.ofMillis(MysqlSql.IDENTITY_MILLIS));
    if (mayPrepare(slot)) {
      List<String> row = readIdentity();
      facts = new Facts(MysqlServer.parse(row), Long.parseUnsignedLong(row.get(row.size() - 2)),
          row.get(row.size() - 1), expiry);
      checkRegistered(slot);
    } else {
      facts = new Facts(MysqlServer.parse(query(MysqlSql.READ_SERVER)), 0, null, expiry);
    }
    query(MysqlSql.COMMIT);
    CACHE.put(wrapped.driver(), facts);
  }

  /** A branch that is never prepared needs no tables. */
  static boolean mayPrepare(Slot slot) {
    return !slot.readOnly() && !slot.number().isEmpty();
  }

  /** Reads the settings again within a branch. Throws if the session or database has changed. */
  void refresh() throws SQLException {
    MysqlServer current = MysqlServer.parse(query(MysqlSql.READ_SERVER));
    facts.server.checkUnchanged(current);
    facts = new Facts(current, facts.system, facts.position, facts.expiry);
  }

  private List<String> readIdentity() throws SQLException {
    try {
      List<String> row = query(MysqlSql.IDENTIFY);
      if (row.isEmpty()) {
        throw new SQLException("the table gavel.identity is empty" + setupFix(), "55000");
      }
      return row;
    } catch (SQLException e) {
      throw explainSetup(e);
    }
  }

  /** Explains the error of a statement on gavel's tables. */
  SQLException explainSetup(SQLException error) {
    if (!MysqlErrors.isSetupMissing(error)) {
      return MysqlErrors.markConflict(error);
    }
    String fix = "";
    try {
      fix = setupFix();
    } catch (SQLException e) {
      error.addSuppressed(e);
    }
    return new SQLException("the tables of the database gavel are missing, or this account may not "
        + "use them" + fix, error.getSQLState(), error);
  }

  /** Returns the command that lets the session's account use gavel's tables. */
  private String setupFix() throws SQLException {
    String account = query("SELECT CURRENT_USER()").get(0).replace("'", "'\\''");
    return "; run: gavel init schema --resource db=env:ADMIN_URL --application '" + account
        + "' --apply  # ADMIN_URL: an administrator's URL of that database";
  }

  private boolean isRegistered(Slot slot) {
    Json registered = slot.identity();
    return !registered.has("system") || facts.server.identity(facts.system).equals(
        Map.of("system", registered.text("system"), "database", registered.text("database")));
  }

  void checkRegistered(Slot slot) throws SQLException {
    if (!isRegistered(slot)) {
      throw new SQLException("the connection leads to another database than the one that is "
          + "registered: correct its address", "3D000");
    }
  }

  /** Takes the number of the branch's row. */
  Map<String, ?> buildEvidence(String number) {
    return Map.of("xid", number, "identity", facts.server.identity(facts.system),
        "position", Map.of("timeline", 1, "lsn", facts.position));
  }

  /** Asks the server whether a transaction has survived the error of a statement. */
  boolean hasSurvived(SQLException error) {
    if (MysqlSql.FATAL.contains(error.getErrorCode())) {
      return false;
    }
    try {
      query(MysqlSql.CHECK_IDLE);
      return false;
    } catch (SQLException answer) {
      return answer.getErrorCode() == MysqlSql.IN_TRANSACTION;
    }
  }

  /** Counts BEGIN, COMMIT, ROLLBACK and DDL statements, even if they have failed in a procedure. */
  long countBoundaries() throws SQLException {
    try (Statement statement = createStatement();
        ResultSet rows = statement.executeQuery(MysqlSql.COUNT_ENDS)) {
      long count = 0;
      while (rows.next()) {
        count += rows.getLong(2);
      }
      return count;
    }
  }

  boolean hasCreatedTemporaryTable() throws SQLException {
    return !query("SHOW SESSION STATUS LIKE 'Com_create_temporary_table'").contains("0");
  }

  /** Runs one statement, and returns its first row if it has one. */
  List<String> query(String sql) throws SQLException {
    try (Statement statement = createStatement()) {
      return statement.execute(sql) ? StandardSql.readRow(statement.getResultSet()) : List.of();
    }
  }

  Statement createStatement() throws SQLException {
    return wrapped.findDriver().createStatement();
  }
}
