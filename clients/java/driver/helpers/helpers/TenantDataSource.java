package helpers;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.DelegatingDataSource;

/** Sets the thread's tenant on each connection that it lends, and resets it at the close. */
final class TenantDataSource extends DelegatingDataSource {
  static final ThreadLocal<String> TENANT = ThreadLocal.withInitial(() -> "");

  TenantDataSource(DataSource pool) {
    super(pool);
  }

  private static void setTenant(Connection connection, String tenant) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      statement.execute("SELECT set_config('app.tenant', '" + tenant + "', false)");
    }
  }

  @Override
  public Connection getConnection() throws SQLException {
    Connection connection = super.getConnection();
    if (TENANT.get().isEmpty()) {
      return connection;
    }
    setTenant(connection, TENANT.get());
    return (Connection) Proxy.newProxyInstance(getClass().getClassLoader(),
        new Class<?>[] {Connection.class}, (proxy, method, args) -> {
          if (method.getName().equals("close")) {
            try (connection) {
              setTenant(connection, "");
            }
            return null;
          }
          try {
            return method.invoke(connection, args);
          } catch (InvocationTargetException e) {
            throw e.getCause();
          }
        });
  }
}
