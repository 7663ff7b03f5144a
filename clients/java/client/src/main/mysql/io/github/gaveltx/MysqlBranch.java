package io.github.gaveltx;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeSet;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A branch at MySQL or MariaDB. This class handles the program's statements, the connection, the
 * user lock and the branch's row. A subclass begins and ends the server's transaction.
 *
 * <p>A failed statement usually undoes only itself. If a failure may have ended the transaction,
 * this class records it and rejects further statements, which the server would commit.
 *
 * <p>The connection is reused only if its session is proven clean. Otherwise it is aborted, which
 * rolls back an open branch and detaches a prepared branch.
 */
abstract class MysqlBranch extends Branch {
  private static final Wrapped.Finder FINDER = new Wrapped.Finder(
      "com.mysql.cj.jdbc.JdbcConnection", "org.mariadb.jdbc.Connection",
      "org.mariadb.jdbc.MariaDbConnection");
  /** These names admit a connection whose wrappers cannot unwrap. */
  private static final Set<String> DRIVERS = Set.of("MySQL Connector/J", "MariaDB Connector/J");
  /** The groups are the gtrid and the bqual. Neither needs escaping. */
  private static final Pattern NAME = Pattern.compile("([\\w.-]+)\\.(\\w+)");
  private static final List<String> SETTINGS =
      List.of("database", "account", "role", "time_zone", "sql_mode");
  private static final String USER_VARIABLES = "performance_schema.user_variables_by_thread";
  private static final String NO_ACCESS = "42000";

  final MysqlSession session;
  final Failover failover;
  final BulkInserts bulk;
  volatile SQLException firstError;
  /** The session has no transaction, user lock or setting of this branch. */
  volatile boolean isClean;
  /** The session holds the user lock under the branch's name. */
  boolean isLocked;

  /** It is null until the first statement that may call a procedure. */
  private Map<String, String> boundariesBeforeCall;
  /** An error has undone earlier statements, although the transaction is still open. */
  private SQLException undoError;
  private final long joinedAt = System.nanoTime();
  private final PoolStalls poolStalls;
  /** It is null unless the driver replays transactions. */
  private final ReplayGuard replayGuard;
  /** A KILL QUERY may still hit the session's next statement. */
  private volatile boolean wasCancelled;
  private volatile boolean hasSwitchedToReplica;
  /** The session's wait_timeout before LOCK. */
  private long waitTimeout;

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

  MysqlBranch(Gavel gavel, Transaction transaction, Slot slot, Object source, MysqlSession session)
      throws SQLException {
    super(transaction, gavel.background, slot, source, session.wrapped);
    this.session = session;
    this.bulk = new BulkInserts(session);
    this.failover = new Failover(wrapped);
    this.replayGuard = failover.replaysTransactions() ? new ReplayGuard(session) : null;
    this.poolStalls = gavel.poolStalls;
  }

  /** Rolls back the open transaction, and sets {@link #unproven} if it was not the branch. */
  abstract void rollBackOpen() throws SQLException;

  /**
   * Undoes the branch's changes to the session, and sets {@link #isClean} if that succeeds. The
   * branch has ended, so an error here costs only the connection.
   */
  void resetSession() {
    try {
      bulk.restore();
      if (isLocked) {
        releaseLock();
      }
      isClean = true;
    } catch (SQLException e) {
      warn("could not be reset, and is closed", e);
      disconnect();
    }
  }

  Matcher parseName() throws RefusedException {
    Matcher parts = NAME.matcher(slot.name());
    if (!parts.matches()) {
      throw new RefusedException("the coordinator has sent an invalid prepared name");
    }
    return parts;
  }

  /** Returns false if the facts about the server are stale, or another session has the lock. */
  boolean tryLock() throws SQLException {
    transaction.startTimeout(); // LOCK limits the idle time, and lets the adapter end the session.
    waitTimeout = session.server().waitTimeout();
    // The server frees the rows of a paused process at least a second after the timeout.
    long idleLimit = transaction.deadline.left().toSeconds() + MysqlSql.IDLE_MARGIN_SECONDS;
    try {
      session.query(bind(MysqlSql.LOCK).replace("$4", Long.toString(idleLimit)));
      isLocked = true;
    } catch (SQLException e) {
      if (e.getErrorCode() != MysqlSql.CHECK_FAILED) {
        throw e;
      }
    }
    return isLocked;
  }

  void ensureLock() throws SQLException {
    if (!isLocked && !tryLock()) {
      session.refresh();
      if (!tryLock()) {
        throw new SQLException("another session runs the branch " + slot.name(), "XAE08");
      }
    }
  }

  /** Undoes LOCK. It fails unless the session has held the user lock. */
  void releaseLock() throws SQLException {
    session.query(bind(MysqlSql.UNLOCK.replace("$2", session.server().database())));
  }

  String bind(String sql) throws RefusedException {
    return sql.replace("$1", "'" + parseName().group() + "'")
        .replace("$2", Long.toString(session.server().fingerprint()))
        .replace("$3", Long.toString(waitTimeout));
  }

  @Override
  Map<String, ?> lockSession() {
    MysqlServer server = session.server();
    return server == null ? null : Map.of("resource", slot.resource(), "session", server.session(),
        "age", Duration.ofNanos(System.nanoTime() - joinedAt));
  }

  /** Writes the row that proves the branch's outcome, and returns its number. */
  String insertRow(String sql) throws SQLException {
    for (boolean isRetry = false; ; isRetry = true) {
      session.checkRegistered(slot);
      session.server().checkCanPrepare();
      try (Statement insert = session.createStatement()) {
        runCancellably(insert,
            () -> insert.executeUpdate(bind(sql), Statement.RETURN_GENERATED_KEYS));
        return StandardSql.readRow(insert.getGeneratedKeys()).get(0);
      } catch (SQLException e) {
        if (isRetry || !MysqlErrors.isCausedBySetting(e)) {
          throw session.explainSetup(e);
        }
      }
      session.refresh();
    }
  }

  /**
   * Reports whether the adapter may have sent a KILL, which would hit the next borrower. A driver's
   * connection that the program has passed has no next borrower.
   */
  boolean mayBeKilled(long sinceNanos, long limitMillis) {
    return source != wrapped.driver()
        && Duration.ofNanos(System.nanoTime() - sinceNanos).toMillis() >= limitMillis;
  }

  @Override
  boolean isIdle() {
    return state == State.NEW || isClean;
  }

  /** Autocommit changes last, because restoring it would commit the work of a refused session. */
  @Override
  void start() throws SQLException {
    if (transaction.canUseReplica() && source != connection && failover.hasReplicas()
        && !connection.isReadOnly()) {
      hasSwitchedToReplica = true;
      connection.setReadOnly(true);
    }
    try {
      session.checkLookUp();
      open();
    } catch (SQLException e) {
      if (!MysqlErrors.isInTransaction(e)) {
        throw e;
      }
      resetSession();
      throw new RefusedException(
          "the connection for " + slot.resource() + " has an open transaction, which MySQL and "
          + "MariaDB cannot prepare: join before the first statement, and use one connection for "
          + "each resource").causedBy(e);
    }
    poolStalls.setBorrower(this, true);
    if (!canKeepAutoCommit()) {
      setAutoCommit(false);
    }
  }

  boolean canKeepAutoCommit() throws SQLException {
    return false;
  }

  @Override
  void restoreSettings() throws SQLException {
    setAutoCommit(wasAutoCommit);
    if (hasSwitchedToReplica) {
      connection.setReadOnly(false);
    }
  }

  /** MySQL's driver would send a statement even if nothing changes. */
  void setAutoCommit(boolean isOn) throws SQLException {
    if (connection.getAutoCommit() != isOn) {
      connection.setAutoCommit(isOn);
    }
  }

  void startTransaction(String statement) throws SQLException {
    if (replayGuard != null) {
      replayGuard.markSession(); // A replay must not start with the previous user's statement.
    }
    for (String mode : StandardSql.modes(transaction.isolation(), List.of(), slot.readOnly())) {
      session.query(mode);
    }
    bulk.begin(statement);
    state = State.OPEN;
  }

  @Override
  <T> T runStatement(List<String> sources, Call<T> call) throws SQLException {
    List<MysqlText> texts = new ArrayList<>();
    for (String source : sources) {
      MysqlText text = new MysqlText(source, isMariaDb(), source.contains(";")
          && source.contains("\\") && session.mayHaveStatus(MysqlSession.NO_BACKSLASH_ESCAPES));
      if (text.effect == MysqlSql.XA) {
        throw failByStray("an XA statement", null);
      }
      admitText(text);
      texts.add(text);
    }
    if (firstError != null) {
      throw failBy(firstError);
    }
    try {
      bulk.override(texts);
      watchProcedures(texts);
      if (isMariaDb()) {
        bulk.guard(texts);
      }
      return call.run();
    } catch (SQLException e) {
      throw recordFailure(explainStatement(e));
    }
  }

  @Override
  Effects findEffects(Sender.Texts call) throws SQLException {
    transaction.checkOpen();
    return new Effects(MysqlText.extractCode(call.join(), isMariaDb()), true);
  }

  @Override
  void copySettings(Helper loan, Connection sample) throws SQLException {
    MysqlSession other = new MysqlSession(new Wrapped(sample, null, sample));
    Map<String, String> wanted = readSettings(other);
    runForHelper(() -> {
      Map<String, String> current = readSettings(session);
      Set<String> names = new TreeSet<>(wanted.keySet());
      names.addAll(current.keySet());
      names.removeIf(name -> Objects.equals(wanted.get(name), current.get(name))
          || name.startsWith("@gavel") || name.startsWith("@") && helpers.hasAssigned(name));
      if (!names.isEmpty()) {
        throw refuse("the DataSource has chosen other values of " + names + " for another "
            + "connection to " + wanted.get("database") + ", but the transaction has one session: "
            + "put your DataSource around gavel's, or make each database a resource");
      }
    });
  }

  /** Returns what a DataSource may have set for a tenant. */
  private Map<String, String> readSettings(MysqlSession at) throws SQLException {
    Map<String, String> values = new HashMap<>();
    try {
      at.readCounters(isMariaDb()
          ? "SELECT * FROM information_schema.USER_VARIABLES"
          : "SELECT VARIABLE_NAME, VARIABLE_VALUE FROM " + USER_VARIABLES
              + " WHERE THREAD_ID = PS_CURRENT_THREAD_ID()")
          .forEach((name, value) -> values.put("@" + Effects.toKey(name), value));
    } catch (SQLException e) {
      if (!NO_ACCESS.equals(e.getSQLState())) {
        throw e;
      }
      throw refuse("gavel cannot see which variables your DataSource sets for a helper: put your "
          + "DataSource around gavel's, or grant SELECT on " + USER_VARIABLES).causedBy(e);
    }
    List<String> row =
        at.query("SELECT DATABASE(), CURRENT_USER(), CURRENT_ROLE(), @@time_zone, @@sql_mode");
    for (int i = 0; i < SETTINGS.size(); i++) {
      values.put(SETTINGS.get(i), row.get(i));
    }
    return values;
  }

  /** Only a stored function can write, and the account sees those that it may call. */
  @Override
  void removeReadingFunctions(Set<String> names) throws SQLException {
    for (String name : List.copyOf(names)) {
      if (name.matches("\\w+") && session.query("SELECT 1 FROM information_schema.ROUTINES "
          + "WHERE LOWER(ROUTINE_NAME) = '" + name + "' LIMIT 1").isEmpty()) {
        names.remove(name);
      }
    }
  }

  /** Refuses a text of the program, or records whether it may commit. XA needs neither. */
  void admitText(MysqlText text) throws SQLException {}

  /** Reports whether the transaction must behave as it does without gavel. */
  boolean isUnchecked() {
    return false;
  }

  /** An ordinary transaction does not identify its server. The drivers cache the version. */
  private boolean isMariaDb() throws SQLException {
    return session.server() != null ? session.server().isMariaDb()
        : connection.getMetaData().getDatabaseProductVersion().contains("MariaDB");
  }

  /** Precedes each statement of the program, so a later check can see what a procedure has run. */
  void watchProcedures(List<MysqlText> texts) throws SQLException {
    // The count would change an argument such as ROW_COUNT().
    if (boundariesBeforeCall == null && texts.stream().anyMatch(MysqlText::mayCall)
        && texts.stream().noneMatch(MysqlText::mayReadLastResult)) {
      boundariesBeforeCall = session.readCounters(MysqlSql.COUNT_ENDS);
    }
  }

  /** Reports whether the transaction can continue after the error of a statement. */
  boolean hasSurvived(SQLException error) {
    return session.hasSurvived(error);
  }

  private SQLException explainStatement(SQLException error) {
    if (error.getErrorCode() == MysqlSql.WRONG_XA_STATE) {
      noteRefusal(); // Without XA, the server would have run the statement.
    }
    return switch (error.getErrorCode()) {
      case MysqlSql.WRONG_XA_STATE -> failByStray("COMMIT, ROLLBACK or a statement that commits "
          + "implicitly (such as CREATE, TRUNCATE or LOCK TABLES)", error);
      case MysqlSql.IN_TRANSACTION -> new SQLException(hasBarrier()
          ? Barrier.OTHER_LEVEL
          : "MySQL and MariaDB reject SET TRANSACTION after the join: use gavel's options",
          error.getSQLState(), error.getErrorCode(), error);
      default -> MysqlErrors.markConflict(error);
    };
  }

  GavelException failByStray(String what, SQLException cause) {
    transaction.fail(() -> transaction.strayEnd(slot.resource(), what));
    return transaction.strayEnd(slot.resource(), what).causedBy(cause);
  }

  @Override
  SQLException noteError(SQLException error) {
    SQLException marked = MysqlErrors.markConflict(error);
    // The drivers' own errors, such as an unknown column label, have no positive number.
    boolean isFailure = firstError == null && state == State.OPEN
        && (error.getErrorCode() > 0 || MysqlErrors.isDisconnect(error));
    return isFailure ? recordFailure(marked) : marked;
  }

  private SQLException recordFailure(SQLException error) {
    if (!hasSurvived(error) || mayHaveReplayed(error)) {
      firstError = error;
      transaction.recordError(this, error);
    } else if (undoError == null) {
      try {
        bulk.check(error);
      } catch (SQLException e) {
        undoError = e;
        failIfUndone();
      }
    }
    return error;
  }

  void failIfUndone() {
    if (undoError != null && firstError == null && !isUnchecked()) {
      firstError = undoError;
      transaction.recordError(this, undoError);
    }
  }

  /** The error may come from a replayed statement. The driver has skipped the later ones then. */
  private boolean mayHaveReplayed(SQLException error) {
    try {
      if (replayGuard != null) {
        replayGuard.checkMark();
      }
      return false;
    } catch (SQLException e) {
      error.addSuppressed(e);
      return true;
    }
  }

  /** Must precede a commit in one phase. With two phases, the branch's row has such a check. */
  void preventReplay() throws SQLException {
    if (replayGuard != null) {
      replayGuard.preventReplay();
    }
  }

  void checkNoFailure() throws SQLException {
    if (firstError != null) {
      throw firstError;
    }
  }

  /** A procedure's handler can hide that XA has rejected a statement, and skip the other work. */
  void checkProcedures() throws SQLException {
    if (boundariesBeforeCall != null
        && !session.readCounters(MysqlSql.COUNT_ENDS).equals(boundariesBeforeCall)) {
      throw failByStray("START TRANSACTION, COMMIT, ROLLBACK or DDL in a stored procedure", null);
    }
  }

  /** Sends the statement that commits without the coordinator. */
  void commitInOnePhase(String statement) throws GavelException {
    state = State.ENDED;
    try {
      session.query(statement);
    } catch (SQLException | RuntimeException | Error e) {
      throw new InDoubtException("", "the commit failed at " + slot.resource()).causedBy(e);
    }
    resetSession();
  }

  @Override
  void sendRollback() throws SQLException {
    if (isClean) {
      return;
    }
    if (state == State.NEW || wasCancelled && !isUnproven()) {
      disconnect();
      return;
    }
    if (transaction.isOpen()) {
      setAutoCommit(false); // The program still runs, and may have unwrapped the connection.
    }
    rollBackOpen();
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
    poolStalls.setBorrower(this, false);
    if (isClean && !wasCancelled && !connection.isClosed()) {
      super.giveBack();
    } else {
      evict();
    }
  }
}
