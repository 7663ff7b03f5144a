package io.github.gaveltx;

import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.SQLWarning;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;
import org.postgresql.core.BaseConnection;
import org.postgresql.core.TransactionState;

/** A connection of pgjdbc, under any wrappers. Only this class refers to the driver. */
final class Session {
  /** The connection as the program gave it. Pools and tracers see what is sent through it. */
  final Connection connection;

  private final BaseConnection driver;

  private Session(Connection connection, BaseConnection driver) {
    this.connection = connection;
    this.driver = driver;
  }

  /** Refuses everything but pgjdbc, before any statement. */
  static Session of(Connection connection) throws SQLException {
    String product = connection.getMetaData().getDatabaseProductName();
    if ("MySQL".equalsIgnoreCase(product) || "MariaDB".equalsIgnoreCase(product)) {
      throw new RefusedException(
          "MariaDB and MySQL cannot join from Java: use gavel's SDK for Go with them");
    }
    String advice = "a connection to " + product + " of type " + connection.getClass().getName()
        + " cannot join: use pgjdbc 42 (org.postgresql:postgresql), and wrappers that can unwrap";
    try {
      if (!connection.isWrapperFor(BaseConnection.class)) {
        throw new RefusedException(advice);
      }
      // JDBC has no transaction status, so this uses an interface that pgjdbc calls internal.
      Session session = new Session(connection, connection.unwrap(BaseConnection.class));
      session.isIdle();
      return session;
    } catch (LinkageError e) {
      throw new RefusedException(advice).causedBy(e);
    }
  }

  /** Reports whether the server's last answer said that no transaction is open. */
  boolean isIdle() {
    return driver.getTransactionState() == TransactionState.IDLE;
  }

  boolean hasFailed() {
    return driver.getTransactionState() == TransactionState.FAILED;
  }

  /** Returns when the server has received the request. */
  void cancel() throws SQLException {
    driver.cancelQuery();
  }

  /** Runs statements in one message, and returns the last row of their results. */
  List<String> query(String sql) throws SQLException {
    return query(sql, false);
  }

  /** Runs two texts like {@link #query}. The first one has run before the snapshot is taken. */
  List<String> queryAfter(String first, String second) throws SQLException {
    // With this setting, pgjdbc has a whole text parsed before it runs, which takes the snapshot.
    if (driver.getPrepareThreshold() >= 0) {
      return query(first + "; " + second);
    }
    query(first);
    return query(second);
  }

  /** Runs like {@link #query}, and fails after a WARNING that a standby may lack the result. */
  List<String> queryDurably(String sql) throws SQLException {
    return query(sql, true);
  }

  private List<String> query(String sql, boolean durably) throws SQLException {
    List<String> row = new ArrayList<>();
    try (Statement statement = connection.createStatement()) {
      statement.setEscapeProcessing(false);
      statement.setFetchSize(0);
      boolean hasRows = statement.execute(sql);
      for (; hasRows || statement.getUpdateCount() >= 0; hasRows = statement.getMoreResults()) {
        if (hasRows) {
          row = readRow(statement.getResultSet());
        }
      }
      for (SQLWarning w = statement.getWarnings(); durably && w != null; w = w.getNextWarning()) {
        // Notices have the class 00.
        if (w.getSQLState() == null || !w.getSQLState().startsWith("00")) {
          throw new SQLException("a standby may lack the work: " + w.getMessage(), null, w);
        }
      }
    }
    return row;
  }

  private static List<String> readRow(ResultSet rows) throws SQLException {
    List<String> row = new ArrayList<>();
    int columns = rows.next() ? rows.getMetaData().getColumnCount() : 0;
    for (int i = 1; i <= columns; i++) {
      row.add(rows.getString(i));
    }
    return row;
  }
}
