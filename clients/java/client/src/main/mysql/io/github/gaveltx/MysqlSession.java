package io.github.gaveltx;

import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;

/**
 * The session of one branch at MySQL or MariaDB. The facts about its server are cached for each
 * physical connection. The statements that rely on the cache verify a fingerprint of those facts.
 */
final class MysqlSession {
  /** Flags of the server's status. */
  static final int IN_TRANSACTION = 1;
  static final int AUTOCOMMIT = 2;
  static final int NO_BACKSLASH_ESCAPES = 512;

  /** How the first branch of a transaction may run on the connection. */
  private enum Mode { UNKNOWN, XA, DELEGATE }

  /** System and position are the columns of gavel.identity. The position is null if unread. */
  private record Facts(
      MysqlServer server, long system, String position, Mode mode, Deadline expiry) {}

  private static final Map<Connection, Facts> CACHE =
      Collections.synchronizedMap(new WeakHashMap<>());

  final Wrapped wrapped;

  private volatile Facts facts;
  private SQLException lookUpError;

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

  /** Reports whether the cache says that the connection may be a delegate. That never expires. */
  boolean isKnownDelegate() {
    facts = CACHE.get(wrapped.driver());
    return facts != null && facts.mode == Mode.DELEGATE;
  }

  /** Reports whether the facts that {@link #isKnownDelegate} has loaded rule a delegate out. */
  boolean isKnownXa() {
    return facts != null && facts.mode == Mode.XA && !facts.expiry.hasPassed();
  }

  /**
   * Asks whether the connection may be a delegate. No branch exists yet that could dispose of a
   * broken connection, so {@link #checkLookUp} throws the error later.
   */
  boolean lookUpDelegate() {
    try {
      query(MysqlSql.CHECK_IDLE);
      Facts read = readOptIn();
      if (read.mode == Mode.UNKNOWN) {
        boolean canDelegate = query(MysqlSql.CAN_DELEGATE).get(0).equals("1");
        read = new Facts(read.server, read.system, read.position,
            canDelegate ? Mode.DELEGATE : Mode.XA, read.expiry);
      }
      finishIdentify(read);
      return read.mode == Mode.DELEGATE;
    } catch (SQLException e) {
      lookUpError = e;
      return false;
    }
  }

  /** A read-only resource needs no tables. Any other branch reports later that they are missing. */
  private Facts readOptIn() throws SQLException {
    try {
      List<String> row = queryIdentity();
      return row.isEmpty() ? readServer(Mode.XA) : parseIdentity(row);
    } catch (SQLException e) {
      if (!MysqlErrors.isSetupMissing(e)) {
        throw e;
      }
      return readServer(Mode.XA);
    }
  }

  void checkLookUp() throws SQLException {
    if (lookUpError != null) {
      throw lookUpError;
    }
  }

  /** Reads the facts. It fails with {@link MysqlSql#IN_TRANSACTION} within a transaction. */
  void identify(Slot slot) throws SQLException {
    query(MysqlSql.CHECK_IDLE);
    if (mayPrepare(slot)) {
      facts = parseIdentity(readIdentity());
      checkRegistered(slot);
    } else {
      facts = readServer(Mode.UNKNOWN);
    }
    finishIdentify(facts);
  }

  /** Reads a delegate's expired facts again after its transaction, to notice an undone opt-in. */
  void renewIfExpired() throws SQLException {
    if (isKnownDelegate() && facts.expiry.hasPassed()) {
      query(MysqlSql.CHECK_IDLE);
      finishIdentify(readOptIn());
    }
  }

  private void finishIdentify(Facts read) throws SQLException {
    query(MysqlSql.COMMIT);
    facts = read;
    CACHE.put(wrapped.driver(), read);
  }

  private Facts readServer(Mode mode) throws SQLException {
    return new Facts(MysqlServer.parse(query(MysqlSql.READ_SERVER)), 0, null, mode, newExpiry());
  }

  /** CAN_DELEGATE is slow, so its answer holds for the life of the session. */
  private Facts parseIdentity(List<String> row) {
    MysqlServer server = MysqlServer.parse(row);
    Facts cached = CACHE.get(wrapped.driver());
    boolean wasDelegate = cached != null && cached.mode == Mode.DELEGATE
        && cached.server.session().equals(server.session());
    Mode mode = !row.get(18).equals("1") ? Mode.XA : wasDelegate ? Mode.DELEGATE : Mode.UNKNOWN;
    return new Facts(server, Long.parseUnsignedLong(row.get(16)), row.get(17), mode, newExpiry());
  }

  private static Deadline newExpiry() {
    return Deadline.after(Duration.ofMillis(MysqlSql.IDENTITY_MILLIS));
  }

  /** Makes the next transaction identify the connection again. */
  void forget() {
    CACHE.remove(wrapped.driver());
  }

  /** Fails with {@link MysqlSql#IN_TRANSACTION} within a transaction. */
  void checkIdle() throws SQLException {
    query(MysqlSql.CHECK_IDLE);
    query(MysqlSql.COMMIT);
  }

  /** Reports whether the server's last reply may have had a flag. It sends no statement. */
  boolean mayHaveStatus(int flag) {
    if (wrapped.driverType() == null) {
      return true;
    }
    List<String> getters = wrapped.driverType().getName().startsWith("com.mysql.")
        ? List.of("getSession", "getServerSession", "getStatusFlags")
        : List.of("getContext", "getServerStatus");
    try {
      Object value = wrapped.driver();
      Class<?> type = wrapped.driverType();
      for (String getter : getters) {
        value = type.getMethod(getter).invoke(value);
        type = value.getClass();
      }
      return ((Integer) value & flag) != 0;
    } catch (ReflectiveOperationException | RuntimeException e) {
      Background.LOG.log(System.Logger.Level.DEBUG, "the driver's status is unknown", e);
      return true;
    }
  }

  /** A branch that is never prepared needs no tables. */
  static boolean mayPrepare(Slot slot) {
    return !slot.readOnly() && !slot.number().isEmpty();
  }

  /** Reads the settings again within a branch. Throws if the session or database has changed. */
  void refresh() throws SQLException {
    MysqlServer current = MysqlServer.parse(query(MysqlSql.READ_SERVER));
    facts.server.checkUnchanged(current);
    Facts stale = facts;
    facts = new Facts(current, stale.system, stale.position, stale.mode, stale.expiry);
    if (stale.mode == Mode.DELEGATE) {
      CACHE.replace(wrapped.driver(), stale, facts);
    }
  }

  private List<String> queryIdentity() throws SQLException {
    try {
      return query(MysqlSql.IDENTIFY);
    } catch (SQLException e) {
      if (!MysqlErrors.isSetupMissing(e)) {
        throw e;
      }
      return query(MysqlSql.IDENTIFY_WITHOUT_OPT_IN);
    }
  }

  private List<String> readIdentity() throws SQLException {
    try {
      List<String> row = queryIdentity();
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

  boolean isRegistered(Slot slot) {
    Json registered = slot.identity();
    return !registered.has("system") || hasIdentity(registered);
  }

  boolean hasIdentity(Json identity) {
    return facts.server.identity(facts.system)
        .equals(Map.of("system", identity.text("system"), "database", identity.text("database")));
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

  /** Returns the result of a SHOW STATUS. It also counts statements that failed in a procedure. */
  Map<String, String> readCounters(String sql) throws SQLException {
    try (Statement statement = createStatement(); ResultSet rows = statement.executeQuery(sql)) {
      Map<String, String> counters = new HashMap<>();
      while (rows.next()) {
        counters.put(rows.getString(1), rows.getString(2));
      }
      return counters;
    }
  }

  /** Runs a RELEASE SAVEPOINT, and reports whether the savepoint existed. */
  boolean tryRelease(String sql) throws SQLException {
    return tryRun(sql, MysqlSql.UNKNOWN_SAVEPOINT);
  }

  /** Runs one statement, and returns its first row if it has one. */
  List<String> query(String sql) throws SQLException {
    try (Statement statement = createStatement()) {
      return statement.execute(sql) ? StandardSql.readRow(statement.getResultSet()) : List.of();
    }
  }

  /** Runs a statement, and reports false if it fails with that error number. */
  boolean tryRun(String sql, int number) throws SQLException {
    try {
      query(sql);
      return true;
    } catch (SQLException e) {
      if (e.getErrorCode() != number) {
        throw e;
      }
      return false;
    }
  }

  Statement createStatement() throws SQLException {
    return wrapped.findDriver().createStatement();
  }
}
