package io.github.gaveltx.jta;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.concurrent.atomic.AtomicLong;
import javax.sql.DataSource;

/**
 * A connection of one transaction that joins when it is first needed. Hibernate takes one when its
 * transaction begins, and a database that is not used must cost nothing and may be down.
 */
final class LazyConnection implements InvocationHandler {
  /** The client gives the JDBC calls of this thread to the inner transaction with this name. */
  private static final String INNER = "io.github.gaveltx.inner";
  private static final AtomicLong LAST_INNER = new AtomicLong();

  private final JtaTransaction transaction;
  private final EnlistingDataSource source;
  private final DataSource chosenTarget;
  /** This field and the next are null for other borrowers. */
  private final JdbiHandle jdbi = JdbiHandle.findBorrower();
  private final SessionTransactions session = SessionTransactions.findBorrower();
  private volatile boolean closed;

  private LazyConnection(JtaTransaction transaction, EnlistingDataSource source) {
    this.transaction = transaction;
    this.source = source;
    this.chosenTarget = source.routes.findTarget();
  }

  static Connection of(JtaTransaction transaction, EnlistingDataSource source) {
    return Proxies.of(Connection.class, new LazyConnection(transaction, source));
  }

  static String newInnerName() {
    return Long.toString(LAST_INNER.incrementAndGet());
  }

  /** Reports whether an inner transaction has made a local setting on a joined connection. */
  static boolean switchesSettings(Connection joined) {
    try {
      return joined.getClientInfo(INNER) != null;
    } catch (SQLException e) {
      throw new IllegalStateException("gavel-client is older than gavel-jta", e);
    }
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
        if (jdbi != null) {
          jdbi.noteAutoCommitCheck();
        }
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
      case "prepareStatement", "prepareCall":
        return forwardCall(joinFor((String) args[0]), method, args);
      case "createStatement":
        Object statement = forwardCall(joinFor("SELECT"), method, args);
        return source.routes.hasSkippedCheck() ? checkTexts(statement) : statement;
      default:
        break;
    }
    return forwardCall(transaction.connections.join(source), method, args);
  }

  private Object forwardCall(Connection joined, Method method, Object[] args) throws Throwable {
    String inner = jdbi != null ? jdbi.findTransaction()
        : session != null ? session.noteCall(joined) : "";
    if (inner.isEmpty()) {
      return Proxies.forward(joined, method, args);
    }
    joined.setClientInfo(INNER, inner);
    try {
      return Proxies.forward(joined, method, args);
    } finally {
      joined.setClientInfo(INNER, "");
    }
  }

  private Connection joinFor(String sql) throws SQLException {
    return transaction.connections.joinForStatement(source, chosenTarget, sql);
  }

  /** Checks the route again for each text, because the statement has passed as a query. */
  private Statement checkTexts(Object statement) {
    return Proxies.of(Statement.class, (proxy, method, args) -> {
      if (args != null && args[0] instanceof String sql) {
        joinFor(sql);
      }
      return Proxies.forward(statement, method, args);
    });
  }
}
