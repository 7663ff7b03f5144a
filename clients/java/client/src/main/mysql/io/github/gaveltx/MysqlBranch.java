package io.github.gaveltx;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * An XA branch at MySQL or MariaDB. The Go package participant/mysql/xabranch defines the protocol.
 *
 * <p>The server rejects COMMIT, ROLLBACK and implicit commits within a branch. It does prepare a
 * branch after a failed statement, so this class records the failure. Until a rollback to a
 * savepoint, it rejects further statements. Every savepoint therefore precedes the failure.
 *
 * <p>The connection is reused only if its session is proven clean. Otherwise it is aborted, which
 * rolls back an open branch and detaches a prepared branch.
 */
final class MysqlBranch extends Branch {
  private static final Wrapped.Finder FINDER = new Wrapped.Finder(
      "com.mysql.cj.jdbc.JdbcConnection", "org.mariadb.jdbc.Connection",
      "org.mariadb.jdbc.MariaDbConnection");
  /** These names admit a connection whose wrappers cannot unwrap. */
  private static final Set<String> DRIVERS = Set.of("MySQL Connector/J", "MariaDB Connector/J");
  private static final int XID_FORMAT = 0x47564C31;
  private static final String COMMIT = "COMMIT AND NO CHAIN NO RELEASE";
  /**
   * The session that will keep the prepared branch, or 0. The coordinator waits for that session to
   * terminate. MariaDB runs the first comment, and MySQL the second.
   */
  private static final String KEEPING_SESSION =
      "IF(/*M! @@pseudo_slave_mode */ /*!80029 @@xa_detach_on_prepare */, 0, CONNECTION_ID())";
  /** The groups are the gtrid and the bqual. Neither needs escaping. */
  private static final Pattern NAME = Pattern.compile("([\\w.-]+)\\.(\\w+)");
  private static final String START = "(?is)(?:\\s++|/\\*.*?\\*/|(?:#|--\\s)[^\\n]*+)*+";
  private static final Pattern XA = Pattern.compile(START + "XA\\b");
  private static final Pattern ROLLBACK_TO =
      Pattern.compile(START + "ROLLBACK\\s+(?:WORK\\s+)?TO\\b");

  private final long joinedAt = System.nanoTime();
  private final Eviction eviction;
  /** The prepared name as a literal. It also names the user lock. */
  private final String name;
  private final String xid;

  /** The server at the start of the branch. */
  private volatile MysqlServer server;
  /** The columns system and high of gavel.identity. */
  private long system;
  private String position;
  private volatile SQLException firstError;
  /** The session has no branch, user lock or setting of this class. */
  private volatile boolean isClean;
  /** This class has switched pseudo_slave_mode on. */
  private boolean isInReplayMode;
  /** A KILL QUERY may still hit the session's next statement. */
  private volatile boolean wasCancelled;

  static boolean supports(String product) {
    return "MySQL".equalsIgnoreCase(product) || "MariaDB".equalsIgnoreCase(product);
  }

  /** Finds the driver, or refuses a connection that cannot join, before any statement. */
  static Wrapped admit(Connection connection, List<Lock> locks) throws SQLException {
    Wrapped wrapped = FINDER.inspect(connection);
    String driver = connection.getMetaData().getDriverName();
    if (wrapped.driverType() == null && !DRIVERS.contains(driver)) {
      throw new RefusedException("a connection of the driver " + driver
          + " cannot join: use MySQL Connector/J or MariaDB Connector/J");
    }
    if (!locks.isEmpty()) {
      throw new RefusedException("MySQL and MariaDB cannot check the token of lock "
          + locks.get(0).name() + ": lock a row in the transaction instead");
    }
    return wrapped;
  }

  MysqlBranch(Transaction transaction, Background background, Slot slot, Object source,
      Wrapped wrapped) throws SQLException {
    super(transaction, background, slot, source, wrapped);
    Matcher parts = NAME.matcher(slot.name());
    if (!parts.matches()) {
      throw new RefusedException("the coordinator has sent an invalid prepared name");
    }
    this.name = "'" + slot.name() + "'";
    this.xid = "'" + parts.group(1) + "','" + parts.group(2) + "'," + XID_FORMAT;
    this.eviction = new Eviction(source, connection);
    try {
      // The level applies only to the query of the identity.
      query("SET TRANSACTION ISOLATION LEVEL READ COMMITTED");
    } catch (SQLException e) {
      throw e.getErrorCode() != MysqlErrors.IN_TRANSACTION ? e : new RefusedException(
          "the connection for " + slot.resource() + " has an open transaction, which MySQL and "
          + "MariaDB cannot prepare: join before the first statement, and use one connection for "
          + "each resource").causedBy(e);
    }
  }

  @Override
  boolean isIdle() {
    return state == State.NEW || isClean;
  }

  @Override
  void open() throws SQLException {
    identifyServer();
    // The lock precedes XA START, so a free lock proves that the branch is not attached.
    List<String> lock = query("SELECT GET_LOCK(" + name + ", 0), CONNECTION_ID()");
    server.checkSameSession(lock.get(1));
    if (!"1".equals(lock.get(0))) {
      throw new SQLException("another session runs the branch " + name, "XAE08");
    }
    // The server frees the rows of a paused process at least a second after the timeout.
    query("SET SESSION wait_timeout = "
        + Math.min(server.waitTimeout(), transaction.deadline.left().toSeconds() + 2));
    for (String mode : StandardSql.modes(transaction.isolation(), List.of(), slot.readOnly())) {
      query(mode);
    }
    query("XA START " + xid);
    state = State.OPEN;
  }

  /** Runs before XA START, because a SERIALIZABLE branch would keep the identity row locked. */
  private void identifyServer() throws SQLException {
    if (slot.readOnly() || slot.number().isEmpty()) {
      server = readServer(); // The branch is never prepared, so it needs no tables.
    } else {
      List<String> row = readIdentity();
      server = MysqlServer.parse(row);
      system = Long.parseUnsignedLong(row.get(row.size() - 2));
      position = row.get(row.size() - 1);
      checkCanPrepare(server);
    }
    query(COMMIT);
  }

  private List<String> readIdentity() throws SQLException {
    try {
      List<String> row =
          query("SELECT " + MysqlServer.COLUMNS + ", `system`, high FROM gavel.identity");
      if (row.isEmpty()) {
        throw new SQLException("the table gavel.identity is empty" + setupFix(), "55000");
      }
      return row;
    } catch (SQLException e) {
      throw explainSetup(e);
    }
  }

  /** Explains the error of a statement on gavel's tables. */
  private SQLException explainSetup(SQLException error) {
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

  private void checkCanPrepare(MysqlServer current) throws SQLException {
    Json registered = slot.identity();
    if (registered.has("system") && !current.identity(system).equals(
        Map.of("system", registered.text("system"), "database", registered.text("database")))) {
      throw new SQLException("the connection leads to another database than the one that is "
          + "registered: correct its address", "3D000");
    }
    current.checkCanPrepare();
  }

  @Override
  String savepointText(String method) {
    return method.equals("rollback") ? "ROLLBACK TO" : "SAVEPOINT";
  }

  @Override
  <T> T runStatement(List<String> texts, Call<T> call) throws SQLException {
    if (texts.stream().anyMatch(text -> XA.matcher(text).lookingAt())) {
      throw failByStray("an XA statement", null);
    }
    SQLException earlier = firstError;
    if (earlier != null && (texts.isEmpty() || !ROLLBACK_TO.matcher(texts.get(0)).lookingAt())) {
      throw new SQLException("an earlier statement at " + slot.resource() + " has failed: roll "
          + "back to a savepoint, or end the transaction", "25P02", earlier);
    }
    try {
      T result = call.run();
      firstError = null;
      return result;
    } catch (SQLException e) {
      if (earlier != null) {
        failBy(earlier); // A deadlock leaves no savepoints, and must stay retryable.
        throw e;
      }
      firstError = explainStatement(e);
      throw firstError;
    }
  }

  private SQLException explainStatement(SQLException error) {
    return switch (error.getErrorCode()) {
      case MysqlErrors.WRONG_XA_STATE -> failByStray("COMMIT, ROLLBACK or a statement that commits "
          + "implicitly (such as CREATE, TRUNCATE or LOCK TABLES)", error);
      case MysqlErrors.IN_TRANSACTION -> new SQLException(hasBarrier()
          ? Barrier.OTHER_LEVEL
          : "MySQL and MariaDB reject SET TRANSACTION after the join: use gavel's options",
          error.getSQLState(), error.getErrorCode(), error);
      default -> MysqlErrors.markConflict(error);
    };
  }

  private GavelException failByStray(String what, SQLException cause) {
    transaction.fail(() -> transaction.strayEnd(slot.resource(), what));
    return transaction.strayEnd(slot.resource(), what).causedBy(cause);
  }

  @Override
  SQLException noteError(SQLException error) {
    SQLException marked = MysqlErrors.markConflict(error);
    // The drivers' own errors, such as an unknown column label, have no positive number.
    if (firstError == null && error.getErrorCode() > 0) {
      firstError = marked;
      transaction.recordError(this, marked);
    }
    return marked;
  }

  @Override
  Map<String, ?> lockSession() {
    return server == null ? null : Map.of("resource", slot.resource(), "session", server.session(),
        "age", Duration.ofNanos(System.nanoTime() - joinedAt));
  }

  /** Only a READ ONLY branch is known not to have written. Any other branch is prepared. */
  @Override
  Map<String, ?> vote() throws SQLException {
    MysqlServer current = checkCanCommit();
    if (slot.readOnly()) {
      return null;
    }
    checkCanPrepare(current);
    boolean detaches = current.isMariaDb() ? enterReplayMode() : current.detaches();
    String number = insertRow();
    query("XA END " + xid);
    state = State.ENDED;
    try {
      query("XA PREPARE " + xid);
    } catch (SQLException | RuntimeException | Error e) {
      disconnect(); // The branch may be prepared. Without a vote, the coordinator rolls it back.
      throw e;
    }
    if (detaches) {
      resetSession(true);
    } else {
      disconnect(); // No other session can finish the branch while this session exists.
    }
    return Map.of("xid", number, "identity", current.identity(system),
        "position", Map.of("timeline", 1, "lsn", position));
  }

  /**
   * Makes MariaDB's XA PREPARE detach the branch, as during the replay of a binary log. Returns
   * false if the session must be closed instead.
   *
   * <p>The session cannot keep the branch until the decision. The coordinator kills a session that
   * it has seen with a decided branch, and the pool may have lent that session again by then.
   */
  private boolean enterReplayMode() {
    try {
      // A temporary table would belong both to the branch and to the session's next transaction.
      if (query("SHOW SESSION STATUS LIKE 'Com_create_temporary_table'").contains("0")) {
        query("SET SESSION pseudo_slave_mode = 1");
        isInReplayMode = true;
      }
    } catch (SQLException e) {
      warn("cannot detach its branch, and will be closed", e);
    }
    return isInReplayMode;
  }

  private MysqlServer checkCanCommit() throws SQLException {
    if (firstError != null) {
      throw firstError;
    }
    MysqlServer current = readServer();
    server.checkUnchanged(current);
    return current;
  }

  /** Writes the row that proves the branch's outcome, and returns its number. */
  private String insertRow() throws SQLException {
    try (Statement insert = wrapped.findDriver().createStatement()) {
      runCancellably(insert, () -> insert.executeUpdate(
          "INSERT INTO gavel.branch (name, db, connection, user) VALUES (" + name
              + ", COALESCE(DATABASE(), ''), " + KEEPING_SESSION + ", CURRENT_USER())",
          Statement.RETURN_GENERATED_KEYS));
      return StandardSql.readRow(insert.getGeneratedKeys()).get(0);
    } catch (SQLException e) {
      throw explainSetup(e);
    }
  }

  /** Only the test mode commits without the coordinator. */
  @Override
  void sendCommit() throws SQLException {
    checkCanCommit();
    query("XA END " + xid);
    state = State.ENDED;
    try {
      query("XA COMMIT " + xid + " ONE PHASE");
    } catch (SQLException | RuntimeException | Error e) {
      throw new InDoubtException("", "XA COMMIT failed at " + slot.resource()).causedBy(e);
    }
    resetSession(true);
  }

  @Override
  void sendRollback() throws SQLException {
    if (isClean) {
      return;
    }
    if (state == State.NEW || wasCancelled) {
      disconnect();
      return;
    }
    try {
      query("XA END " + xid);
    } catch (SQLException e) {
      // XA END also fails after a deadlock. XA ROLLBACK then succeeds.
      if (e.getErrorCode() != MysqlErrors.WRONG_XA_STATE
          && e.getErrorCode() != MysqlErrors.UNKNOWN_XID) {
        Background.LOG.log(System.Logger.Level.DEBUG, "XA END failed", e);
        disconnect();
        return;
      }
      unproven = state == State.OPEN && firstError == null;
    }
    query("XA ROLLBACK " + xid);
    unproven = false;
    resetSession(false);
  }

  /**
   * The branch has ended, so an error here costs only the connection.
   *
   * @param isChecked means that the program has run nothing since {@link #checkCanCommit}
   */
  private void resetSession(boolean isChecked) {
    try {
      if (!isChecked) {
        server.checkUnchanged(readServer());
      }
      // A commit fails if the branch is still attached. Switching autocommit on also commits,
      // and MariaDB's driver then skips its own statement.
      if (isInReplayMode && !wasAutoCommit) {
        query(COMMIT);
      }
      // The IF only saves a round trip for the release.
      long seconds = server.waitTimeout();
      query("SET SESSION wait_timeout = IF(RELEASE_LOCK(" + name + "), " + seconds + ", " + seconds
          + ")" + (isInReplayMode ? ", pseudo_slave_mode = 0" : "")
          + (isInReplayMode && wasAutoCommit ? ", autocommit = 1" : ""));
      isClean = true;
    } catch (SQLException e) {
      warn("could not be reset, and is closed", e);
      disconnect();
    }
  }

  /** A lock wait outlasts its closed connection. The driver sends KILL QUERY on a new one. */
  @Override
  void sendCancel() throws SQLException {
    Statement statement = cancellable;
    if (statement != null) {
      wasCancelled = true;
      statement.cancel();
    }
  }

  @Override
  void giveBack() throws SQLException {
    if (isClean && !wasCancelled && !connection.isClosed()) {
      super.giveBack();
    } else {
      disconnect();
      eviction.run();
    }
  }

  private MysqlServer readServer() throws SQLException {
    return MysqlServer.parse(query("SELECT " + MysqlServer.COLUMNS));
  }

  /** Runs one statement, and returns its first row if it has one. */
  private List<String> query(String sql) throws SQLException {
    try (Statement statement = wrapped.findDriver().createStatement()) {
      return statement.execute(sql) ? StandardSql.readRow(statement.getResultSet()) : List.of();
    }
  }
}
