package io.github.gaveltx;

import java.lang.reflect.Field;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.SQLWarning;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;
import org.postgresql.core.BaseConnection;
import org.postgresql.core.TransactionState;
import org.postgresql.jdbc.AutoSave;
import org.postgresql.jdbc.PreferQueryMode;
import org.postgresql.util.PSQLException;
import org.postgresql.util.PSQLWarning;
import org.postgresql.util.ServerErrorMessage;

/**
 * A connection of pgjdbc, under any wrappers. Only this class refers to the driver.
 *
 * <p>JDBC has no transaction status, so it uses names that pgjdbc calls internal: BaseConnection,
 * getTransactionState, and TransactionState with IDLE and FAILED. {@link #of} tries each of them.
 * The method hintReadOnly and the field lockedFor are optional.
 */
final class Session {
  /** The result of {@link BranchSql#CALLS_OUT} for each physical connection. */
  private static final Map<BaseConnection, Boolean> CALLS_OUT =
      Collections.synchronizedMap(new WeakHashMap<>());
  private static final Map<BaseConnection, PlanCache> PLANS =
      Collections.synchronizedMap(new WeakHashMap<>());

  /** The connection as the program gave it. Pools and tracers see what is sent through it. */
  final Connection connection;
  final Wrapped wrapped;
  final boolean isObserved;

  private final BaseConnection driver;

  private Session(Connection connection, BaseConnection driver) throws SQLException {
    this.connection = connection;
    this.driver = driver;
    this.wrapped = new Wrapped(connection, BaseConnection.class, driver);
    this.isObserved = wrapped.isObserved();
  }

  /** Refuses everything but pgjdbc, before any statement. */
  static Session of(Connection connection, String product) throws SQLException {
    String advice = "a connection to " + product + " of type " + connection.getClass().getName()
        + " cannot join: use pgjdbc 42 (org.postgresql:postgresql) with wrappers that can unwrap, "
        + "or the Connector/J of MySQL or MariaDB. For tests on an embedded database, turn on "
        + "test mode";
    try {
      if (!connection.isWrapperFor(BaseConnection.class)) {
        throw new RefusedException(advice);
      }
      Session session = new Session(connection, connection.unwrap(BaseConnection.class));
      session.isIdle();
      session.hasFailed();
      return session;
    } catch (LinkageError e) {
      DatabaseMetaData found = connection.getMetaData();
      throw new RefusedException(advice + " (got " + found.getDriverName() + " "
          + found.getDriverVersion() + ", which lacks " + e.getMessage() + ")").causedBy(e);
    }
  }

  /** Reports whether the server's last answer said that no transaction is open. */
  boolean isIdle() {
    return driver.getTransactionState() == TransactionState.IDLE;
  }

  boolean hasFailed() {
    return driver.getTransactionState() == TransactionState.FAILED;
  }

  /** Reports whether a COPY is open. The driver blocks each statement until that COPY ends. */
  boolean isCopying() {
    Object executor = driver.getQueryExecutor();
    try {
      Field owner = executor.getClass().getDeclaredField("lockedFor");
      return owner.trySetAccessible() && owner.get(executor) != null;
    } catch (ReflectiveOperationException otherDriver) {
      return false;
    }
  }

  /** Returns when the server has received the request. */
  void cancel() throws SQLException {
    driver.cancelQuery();
  }

  /**
   * Reports whether the driver begins a transaction for the next text, runs its statements in
   * order, and leaves the transaction failed at the first error.
   */
  boolean canCombine() throws SQLException {
    return isIdle() && !driver.getAutoCommit() && !describesFirst()
        && driver.getAutosave() == AutoSave.NEVER
        && driver.getPreferQueryMode() != PreferQueryMode.SIMPLE;
  }

  /** Reports whether the driver sends BEGIN READ ONLY. That depends on its readOnlyMode. */
  boolean beginsReadOnly() {
    try {
      return driver.hintReadOnly();
    } catch (LinkageError olderDriver) {
      return false;
    }
  }

  PlanCache plans() {
    return PLANS.computeIfAbsent(driver, key -> new PlanCache());
  }

  /** Reports whether the user allows prepared statements, and the driver sets no savepoints. */
  boolean allowsPlans() {
    return driver.getPrepareThreshold() > 0 && driver.getAutosave() == AutoSave.NEVER
        && driver.getPreferQueryMode() != PreferQueryMode.SIMPLE;
  }

  /** Reports whether the connection has its own session. A pooler invents a process id. */
  boolean isDirect() throws SQLException {
    return query("SELECT pg_catalog.pg_backend_pid()").get(0).equals(getAnnouncedPid());
  }

  String getAnnouncedPid() {
    return Integer.toString(driver.getBackendPID());
  }

  /** Reports whether SQL in this database can write to other systems. */
  boolean canWriteElsewhere() throws SQLException {
    Boolean known = CALLS_OUT.get(driver);
    if (known == null) {
      known = query(BranchSql.CALLS_OUT).get(0).equals("true");
      CALLS_OUT.put(driver, known);
    }
    return known;
  }

  /** Reports whether the server has rejected a statement, and has kept the session. */
  boolean isRefusal(SQLException error) throws SQLException {
    // A pooler reports the loss of its server with class 08.
    return serverMessage(error) != null && !driver.isClosed()
        && !String.valueOf(error.getSQLState()).matches("08...|57P0.|40003");
  }

  /** Reports whether a function, such as a deferred trigger, has raised an error or a warning. */
  static boolean isFromFunction(SQLException error) {
    ServerErrorMessage message = serverMessage(error);
    return message != null && message.getWhere() != null;
  }

  /** Reports whether a CLOSE statement has raised an error. */
  static boolean isFromClose(SQLException error) {
    ServerErrorMessage message = serverMessage(error);
    return message != null && "PerformPortalClose".equals(message.getRoutine());
  }

  private static ServerErrorMessage serverMessage(SQLException error) {
    if (error instanceof PSQLWarning warning) {
      return warning.getServerErrorMessage();
    }
    return error instanceof PSQLException known ? known.getServerErrorMessage() : null;
  }

  /** Runs statements in one message, and returns the first row of the last query. */
  List<String> query(String sql) throws SQLException {
    return getLastRow(queryAll(wrapped.findDriver(), sql, false));
  }

  /** Runs like {@link #query(String)}, through the driver's statement cache. */
  List<String> query(Bound sql) throws SQLException {
    try (PreparedStatement statement = wrapped.findDriver().prepareStatement(sql.text())) {
      statement.setFetchSize(0);
      sql.bindTo(statement);
      return getLastRow(readResults(statement, statement.execute()));
    }
  }

  /**
   * Commits without PREPARE, and returns the first row of each query. It also fails if the wait for
   * a standby was cancelled.
   */
  List<List<String>> commit(Bound sql) throws SQLException {
    try (PreparedStatement statement = wrapped.findDriver().prepareStatement(sql.text())) {
      statement.setFetchSize(0);
      sql.bindTo(statement);
      return readCommit(statement, statement.execute());
    }
  }

  /** Runs like {@link #commit(Bound)}. Each text has at most one query. */
  List<List<String>> commit(List<String> texts) throws SQLException {
    List<List<String>> rows = new ArrayList<>();
    for (String text : listMessages(texts)) {
      try (Statement statement = newStatement(wrapped.findDriver())) {
        rows.addAll(readCommit(statement, statement.execute(text)));
      }
    }
    return rows;
  }

  private static List<List<String>> readCommit(Statement statement, boolean startsWithRows)
      throws SQLException {
    for (SQLWarning w = statement.getWarnings(); w != null; w = w.getNextWarning()) {
      ServerErrorMessage message = serverMessage(w);
      if (message != null && BranchSql.STANDBY_WAIT_ROUTINE.equals(message.getRoutine())) {
        throw new SQLException("a standby may lack the commit: " + w.getMessage(), null, w);
      }
    }
    return readResults(statement, startsWithRows);
  }

  /**
   * Runs statements before the snapshot is taken, and then a query.
   *
   * @param repeated has the statements of {@code first} that the program wrote
   */
  List<String> queryAfter(List<String> first, List<String> repeated, Bound second)
      throws SQLException {
    if (!describesFirst() && (repeated.isEmpty() || !isObserved)) {
      return query(second.after(first));
    }
    for (String statement : first) {
      if (repeated.contains(statement)) {
        repeatStatement(statement);
      } else {
        query(statement);
      }
    }
    return query(second);
  }

  /** Runs two texts in one message if the driver allows that, and returns the last row. */
  List<String> queryBoth(Bound first, Bound second) throws SQLException {
    if (describesFirst()) {
      query(first);
      return query(second);
    }
    List<String> values = new ArrayList<>(first.values());
    values.addAll(second.values());
    return query(new Bound(first.text() + ";" + second.text(), values));
  }

  /** Returns all rows of a query. */
  List<List<String>> queryRows(String sql) throws SQLException {
    List<List<String>> rows = new ArrayList<>();
    try (Statement statement = newStatement(wrapped.findDriver())) {
      boolean hasRows = statement.execute(sql);
      for (; hasRows || statement.getUpdateCount() >= 0; hasRows = statement.getMoreResults()) {
        ResultSet result = hasRows ? statement.getResultSet() : null;
        for (List<String> row; hasRows && !(row = StandardSql.readRow(result)).isEmpty(); ) {
          rows.add(row);
        }
      }
    }
    return rows;
  }

  /**
   * Runs statements within a savepoint, and returns all their rows. They leave no locks or
   * settings, and the transaction survives a lack of permissions.
   */
  List<List<String>> queryAndUndo(List<String> statements) throws SQLException {
    List<String> undo = List.of(BranchSql.UNDO_READ, BranchSql.END_READ);
    List<String> texts = new ArrayList<>(List.of(BranchSql.BEGIN_READ));
    texts.addAll(statements);
    texts.addAll(undo);
    List<List<String>> rows = new ArrayList<>();
    try {
      for (String text : listMessages(texts)) {
        rows.addAll(queryRows(text));
      }
    } catch (SQLException e) {
      // With autosave, the driver has undone the statements.
      if (isUnreadable(e) && hasFailed()) {
        queryDurably(undo);
      }
      throw e;
    }
    return rows;
  }

  /** Reports whether an error is about an invalid, unknown or forbidden name. */
  static boolean isUnreadable(SQLException error) {
    return String.valueOf(error.getSQLState()).matches(BranchSql.UNREADABLE_STATE_PATTERN);
  }

  /** Runs a statement of the program, which a wrapper may rewrite or reject. */
  void repeatStatement(String sql) throws SQLException {
    queryAll(connection, sql, false);
  }

  /**
   * Returns the first row of each query. It fails after a WARNING that a standby may lack work.
   * Only the last statement of each text may return rows.
   */
  List<List<String>> queryDurably(List<String> texts) throws SQLException {
    List<List<String>> rows = new ArrayList<>();
    for (String text : listMessages(texts)) {
      rows.addAll(queryAll(wrapped.findDriver(), text, true));
    }
    return rows;
  }

  private List<String> listMessages(List<String> texts) {
    return describesFirst() ? texts : List.of(String.join(";", texts));
  }

  private static Statement newStatement(Connection target) throws SQLException {
    Statement statement = target.createStatement();
    statement.setEscapeProcessing(false);
    statement.setFetchSize(0);
    return statement;
  }

  /**
   * With prepareThreshold=-1, pgjdbc has a whole text described before it runs. That takes the
   * snapshot, and pgjdbc 42.7 then confuses the columns of the text's queries.
   */
  private boolean describesFirst() {
    return driver.getPrepareThreshold() < 0;
  }

  private static List<List<String>> queryAll(Connection target, String sql, boolean durably)
      throws SQLException {
    try (Statement statement = newStatement(target)) {
      List<List<String>> rows = readResults(statement, statement.execute(sql));
      for (SQLWarning w = statement.getWarnings(); durably && w != null; w = w.getNextWarning()) {
        // Notices have the class 00.
        if (!String.valueOf(w.getSQLState()).startsWith("00") && !isFromFunction(w)) {
          throw new SQLException("a standby may lack the work: " + w.getMessage(), null, w);
        }
      }
      return rows;
    }
  }

  private static List<String> getLastRow(List<List<String>> rows) {
    return rows.isEmpty() ? List.of() : rows.get(rows.size() - 1);
  }

  private static List<List<String>> readResults(Statement statement, boolean startsWithRows)
      throws SQLException {
    List<List<String>> rows = new ArrayList<>();
    boolean hasRows = startsWithRows;
    for (; hasRows || statement.getUpdateCount() >= 0; hasRows = statement.getMoreResults()) {
      if (hasRows) {
        rows.add(StandardSql.readRow(statement.getResultSet()));
      }
    }
    return rows;
  }
}
