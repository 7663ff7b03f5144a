package io.github.gaveltx.jta;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.sql.Connection;
import javax.sql.DataSource;

/**
 * A connection of one transaction that joins when it is first needed. Hibernate takes one when its
 * transaction begins, and a database that is not used must cost nothing and may be down.
 */
final class LazyConnection implements InvocationHandler {
  private final JtaTransaction transaction;
  private final EnlistingDataSource source;
  private final DataSource chosenTarget;
  private volatile boolean closed;

  private LazyConnection(JtaTransaction transaction, EnlistingDataSource source) {
    this.transaction = transaction;
    this.source = source;
    this.chosenTarget = source.routes.findTarget();
  }

  static Connection of(JtaTransaction transaction, EnlistingDataSource source) {
    return Proxies.of(Connection.class, new LazyConnection(transaction, source));
  }

  @Override
  public Object invoke(Object proxy, Method method, Object[] args) throws Throwable {
    switch (method.getName()) {
      case "toString":
        return "connection of gavel to " + source.resource();
      case "close":
        closed = true;
        return null;
      case "isClosed":
        // Hibernate closes it after doWork, and applications keep it for the transaction.
        return closed && !transaction.isOpen();
      case "getAutoCommit":
        return false;
      case "getWarnings", "clearWarnings":
        return null;
      case "isWrapperFor", "unwrap":
        if (args[0] == EnlistingDataSource.class) {
          return method.getName().equals("unwrap") ? source : true;
        }
        break;
      case "setAutoCommit", "commit", "rollback":
        if (!transaction.connections.hasJoined(source)) {
          return null; // There is no work to end, and later work joins anyway.
        }
        if (method.getName().equals("rollback") && args == null && transaction.deferRollback()) {
          return null;
        }
        break;
      case "createStatement", "prepareStatement", "prepareCall":
        return Proxies.forward(
            transaction.connections.joinForStatement(source, chosenTarget), method, args);
      default:
        break;
    }
    return Proxies.forward(transaction.connections.join(source), method, args);
  }
}
