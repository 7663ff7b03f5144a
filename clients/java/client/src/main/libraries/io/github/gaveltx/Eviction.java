package io.github.gaveltx;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import javax.sql.DataSource;

/**
 * Removes an aborted connection from its pool. JDBC has no call for that, and HikariCP lends a
 * recently used connection again without a test.
 */
final class Eviction {
  private static final String HIKARI = "com.zaxxer.hikari.";

  private final Connection connection;
  /** The HikariDataSource that has lent the connection, or null. */
  private final Object hikari;

  /** Finds the pool now, because a routing DataSource may choose another pool later. */
  Eviction(Object source, Connection connection) throws SQLException {
    this.connection = connection;
    this.hikari = source instanceof DataSource pool ? findHikari(pool, connection) : null;
  }

  static boolean isFromHikari(Connection connection) {
    return connection.getClass().getName().startsWith(HIKARI);
  }

  private static Object findHikari(DataSource pool, Connection connection) throws SQLException {
    if (!isFromHikari(connection)) {
      return null; // evictConnection ignores a wrapped connection.
    }
    Class<?> lent = connection.getClass();
    try {
      Class<?> type = Class.forName(HIKARI + "HikariDataSource", false, lent.getClassLoader());
      return pool.isWrapperFor(type) ? pool.unwrap(type) : null;
    } catch (ClassNotFoundException e) {
      throw new SQLException("this version of HikariCP has no HikariDataSource", e);
    }
  }

  /** Takes the place of closing the connection. */
  void run(Background background) throws SQLException {
    if (hikari == null) {
      provokeError();
      return;
    }
    try {
      hikari.getClass().getMethod("evictConnection", Connection.class).invoke(hikari, connection);
    } catch (ReflectiveOperationException e) {
      provokeError();
      throw new SQLException("HikariCP did not evict the connection", e);
    }
    background.run(this::requestReplacement);
  }

  /**
   * With minimumIdle = 0, HikariCP opens a connection only when a request arrives, so threads that
   * wait already would time out. The interrupt keeps this request from waiting too.
   */
  private void requestReplacement() {
    Thread.currentThread().interrupt();
    try {
      ((DataSource) hikari).getConnection().close();
    } catch (SQLException expected) {
      Background.LOG.log(System.Logger.Level.TRACE, "the pool has no idle connection", expected);
    }
  }

  /** A pool drops a connection when it sees a connection error. */
  private void provokeError() {
    try (connection; Statement statement = connection.createStatement()) {
      statement.execute("SELECT 1");
    } catch (SQLException expected) {
      Background.LOG.log(System.Logger.Level.TRACE, "the pool has seen the abort", expected);
    }
  }
}
