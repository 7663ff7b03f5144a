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
  private static final SourceType SINGLE_CONNECTION =
      new SourceType("org.springframework.jdbc.datasource.SingleConnectionDataSource");

  private final Connection connection;
  /** The HikariDataSource that has lent the connection, or null. */
  private final Object hikari;

  /** The pool is null for a connection that the program has passed. */
  Eviction(PoolLimit pool, Connection connection) {
    this.connection = connection;
    // evictConnection ignores a wrapped connection.
    this.hikari = pool != null && pool.size() > 0 && isFromHikari(connection) ? pool.pool() : null;
  }

  static boolean isFromHikari(Connection connection) {
    return connection.getClass().getName().startsWith(HIKARI);
  }

  /** Reports whether the source of a connection can replace it. */
  static boolean canReplace(Object source) {
    return source instanceof DataSource pool && SINGLE_CONNECTION.find(pool) == null;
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
