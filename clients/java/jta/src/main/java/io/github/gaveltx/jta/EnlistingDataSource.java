package io.github.gaveltx.jta;

import java.io.PrintWriter;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.util.Objects;
import java.util.logging.Logger;
import javax.sql.DataSource;

/**
 * The DataSource of a resource. All connections that one transaction takes from it share a database
 * session, and unwrap to this object. Outside transactions, the pool works as usual. This object
 * unwraps to its {@link GavelJta}.
 */
public final class EnlistingDataSource implements DataSource {
  final DataSource pool;
  final Routes routes;

  private final GavelJta manager;
  private final String resource;
  private final String advice;
  /** It is null until a transaction with snapshots needs it. */
  private volatile String product;

  EnlistingDataSource(GavelJta manager, String resource, DataSource pool) {
    this.manager = manager;
    this.pool = Objects.requireNonNull(pool, "pool");
    this.advice = "this connection of " + resource + " would commit alone: "
        + "call getConnection() within the transaction";
    this.resource = Objects.requireNonNull(resource, "resource");
    this.routes = new Routes(resource, pool);
  }

  /** Returns the coordinator's name for the database. */
  public String resource() {
    return resource;
  }

  /** Reports whether the database is MySQL or MariaDB. The first call borrows a connection. */
  boolean isMysql() throws SQLException {
    if (product == null) {
      try (Connection connection = pool.getConnection()) {
        product = connection.getMetaData().getDatabaseProductName();
      }
    }
    return product.equals("MySQL") || product.equals("MariaDB");
  }

  @Override
  public Connection getConnection() throws SQLException {
    JtaTransaction transaction = manager.getTransaction();
    return transaction == null || transaction.connections.isJoining()
        ? manager.guard(pool.getConnection(), advice)
        : LazyConnection.of(transaction, this);
  }

  /** Returns a connection that works only outside transactions. */
  @Override
  public Connection getConnection(String user, String password) throws SQLException {
    return manager.guard(pool.getConnection(user, password), advice);
  }

  @Override
  public <T> T unwrap(Class<T> type) throws SQLException {
    if (type == GavelJta.class) {
      return type.cast(manager);
    }
    return type.isInstance(this) ? type.cast(this) : pool.unwrap(type);
  }

  @Override
  public boolean isWrapperFor(Class<?> type) throws SQLException {
    return type.isInstance(this) || type == GavelJta.class || pool.isWrapperFor(type);
  }

  @Override
  public PrintWriter getLogWriter() throws SQLException {
    return pool.getLogWriter();
  }

  @Override
  public void setLogWriter(PrintWriter writer) throws SQLException {
    pool.setLogWriter(writer);
  }

  @Override
  public int getLoginTimeout() throws SQLException {
    return pool.getLoginTimeout();
  }

  @Override
  public void setLoginTimeout(int seconds) throws SQLException {
    pool.setLoginTimeout(seconds);
  }

  @Override
  public Logger getParentLogger() throws SQLFeatureNotSupportedException {
    return pool.getParentLogger();
  }
}
