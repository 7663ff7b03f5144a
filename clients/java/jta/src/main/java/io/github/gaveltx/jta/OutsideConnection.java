package io.github.gaveltx.jta;

import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.sql.Statement;

/**
 * A connection that belongs to no transaction of gavel. It works as usual, but refuses statements
 * while its thread is in one. Reads are refused too, because a query can write.
 */
final class OutsideConnection {
  private final Connection target;
  private final GavelJta manager;
  private final String advice;
  private final Connection proxy;

  private OutsideConnection(Connection target, GavelJta manager, String advice) {
    this.target = target;
    this.manager = manager;
    this.advice = advice;
    this.proxy =
        Proxies.of(Connection.class, (self, method, args) -> forwardCall(target, method, args));
  }

  static Connection of(Connection target, GavelJta manager, String advice) {
    return new OutsideConnection(target, manager, advice).proxy;
  }

  private Object forwardCall(Object receiver, Method method, Object[] args) throws Throwable {
    if (method.getName().startsWith("execute")) {
      checkNoTransaction();
    }
    Object result = Proxies.forward(receiver, method, args);
    Class<?> type = method.getReturnType();
    if (Statement.class.isAssignableFrom(type)) {
      return Proxies.of(type, (self, next, nextArgs) -> forwardCall(result, next, nextArgs));
    }
    return type == Connection.class ? proxy : result;
  }

  private void checkNoTransaction() throws SQLException {
    // A routing or tracing DataSource may have taken its connection from a resource.
    if (manager.getTransaction() != null && !target.isWrapperFor(EnlistingDataSource.class)) {
      // Spring translates this class into InvalidDataAccessApiUsageException.
      throw new SQLFeatureNotSupportedException(advice, "25000");
    }
  }
}
