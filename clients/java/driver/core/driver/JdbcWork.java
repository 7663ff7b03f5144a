package driver;

import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.util.Map;
import javax.sql.DataSource;

/** Plain JDBC on a connection to each bank. */
public class JdbcWork implements Work {
  public static final String ADD = "UPDATE acct SET bal = bal + ? WHERE id = ?";

  private final Map<String, Connection> connections;

  public JdbcWork(Map<String, Connection> connections) {
    this.connections = connections;
  }

  public static void local(DataSource pool, String at, Library.Body body) throws Exception {
    try (Connection connection = pool.getConnection()) {
      connection.setAutoCommit(false);
      body.run(new JdbcWork(Map.of(at, connection)));
      connection.commit();
    }
  }

  /** Returns a connection of another driver, which can only name its product. */
  public static Connection stranger(String product) {
    Class<?>[] types = {Connection.class, DatabaseMetaData.class};
    return (Connection) Proxy.newProxyInstance(JdbcWork.class.getClassLoader(), types,
        (proxy, method, args) -> switch (method.getName()) {
          case "getMetaData" -> proxy;
          case "getDatabaseProductName", "getDriverName" -> product;
          case "isWrapperFor", "isClosed" -> false;
          case "close" -> null;
          default -> throw new SQLException("the other driver was asked for " + method.getName());
        });
  }

  @Override
  public void add(String at, String account, int amount) throws SQLException {
    try (PreparedStatement update = connections.get(at).prepareStatement(ADD)) {
      update.setInt(1, amount);
      update.setString(2, account);
      update.executeUpdate();
    }
  }

  @Override
  public void sql(String at, String text) throws SQLException {
    try (Statement statement = connections.get(at).createStatement()) {
      statement.execute(text);
    }
  }

  @Override
  public void commit(String at) throws SQLException {
    connections.get(at).commit();
  }

  @Override
  public void rollback(String at) throws SQLException {
    connections.get(at).rollback();
  }

  @Override
  public void nested(String at, Library.Body body) throws Exception {
    Connection connection = connections.get(at);
    Savepoint savepoint = connection.setSavepoint();
    try {
      body.run(this);
    } catch (Exception e) {
      connection.rollback(savepoint);
      throw e;
    }
    connection.releaseSavepoint(savepoint);
  }

  @Override
  public Work forOtherThread() {
    return this;
  }
}
