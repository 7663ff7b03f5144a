package io.github.gaveltx.jta;

import io.github.gaveltx.Loan;
import io.github.gaveltx.jta.Borrowers.Kind;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import javax.sql.DataSource;

/**
 * A connection of one transaction that joins when it is first needed. Hibernate takes one when its
 * transaction begins, and a database that is not used must cost nothing and may be down.
 *
 * <p>A helper that has borrowed the connection directly may commit on it. A framework's connection
 * belongs to the outer block, so its commit fails the transaction.
 */
final class LazyConnection implements InvocationHandler {
  private final JtaTransaction transaction;
  private final EnlistingDataSource source;
  private final DataSource chosenTarget;
  /** It is null unless a session of Hibernate has borrowed the connection. */
  private final SessionTransactions session = SessionTransactions.findBorrower();
  private final Kind borrower = session == null ? Borrowers.findKind() : Kind.FRAMEWORK;
  private final Loan direct = borrower == Kind.HELPER ? new Loan() : null;
  /** With false, a helper behind a lazy proxy would omit its begin, commit and rollback. */
  private volatile boolean showsAutoCommit = borrower == Kind.UNKNOWN;
  private volatile boolean closed;

  private LazyConnection(JtaTransaction transaction, EnlistingDataSource source) {
    this.transaction = transaction;
    this.source = source;
    this.chosenTarget = source.routes.findTarget();
  }

  static Connection of(JtaTransaction transaction, EnlistingDataSource source) throws SQLException {
    LazyConnection handler = new LazyConnection(transaction, source);
    Connection proxy = Proxies.of(Connection.class, handler);
    if (handler.session != null) {
      handler.session.noteBorrowing();
    } else if (handler.direct != null && PoolHooks.arePresent(source.pool)) {
      transaction.connections.keepSpareConnection(source);
      handler.connect(proxy, null); // The pool must see the thread's tenant of this moment.
    }
    return proxy;
  }

  @Override
  public Object invoke(Object proxy, Method method, Object[] args) throws Throwable {
    Connection self = (Connection) proxy;
    switch (method.getName()) {
      case "toString":
        return "connection of gavel to " + source.resource();
      case "close":
        close();
        return null;
      case "isClosed":
        // Hibernate closes it after doWork, and applications keep it for the transaction.
        return closed && !transaction.isOpen();
      case "getAutoCommit":
        return showsAutoCommit || direct != null && !closed && direct.getAutoCommit();
      case "getWarnings", "clearWarnings":
        return null;
      case "isWrapperFor", "unwrap":
        if (args[0] == EnlistingDataSource.class) {
          return method.getName().equals("unwrap") ? source : true;
        }
        break;
      case "setAutoCommit", "commit", "rollback":
        boolean isRollback = method.getName().equals("rollback");
        if (direct != null && !closed && (!isRollback || args == null)) {
          controlLoan(method.getName(), args);
          return null;
        }
        if (borrower == Kind.UNKNOWN && !isRollback) {
          controlLazyProxy(args);
          return null;
        }
        if (!transaction.connections.hasJoined(source)) {
          return null; // There is no work to end, and later work joins anyway.
        }
        if (isRollback && args == null && transaction.deferRollback()) {
          return null;
        }
        break;
      case "prepareStatement", "prepareCall":
        return Proxies.forward(connect(self, (String) args[0]), method, args);
      case "createStatement":
        Object statement = Proxies.forward(connect(self, "SELECT"), method, args);
        return source.routes.hasSkippedCheck() ? checkTexts(statement) : statement;
      default:
        break;
    }
    return Proxies.forward(connect(self, null), method, args);
  }

  private void controlLoan(String method, Object[] args) throws SQLException {
    switch (method) {
      case "commit" -> direct.commit();
      case "rollback" -> direct.rollback();
      default -> direct.setAutoCommit((Boolean) args[0]);
    }
  }

  /** Takes the arguments of setAutoCommit, or null for a commit. */
  private void controlLazyProxy(Object[] args) throws SQLException {
    boolean commits = args == null || (Boolean) args[0] && !showsAutoCommit;
    if (commits && transaction.connections.hasJoined(source) && transaction.isOpen()) {
      SQLException refusal = new SQLException(source.resource() + ": a helper or a second "
          + "transaction manager has sent COMMIT through a LazyConnectionDataSourceProxy, which "
          + "hides its borrower: put that proxy below gavel's DataSource", "25000");
      transaction.markRollbackOnly(refusal);
      throw refusal;
    }
    if (args != null) {
      showsAutoCommit = (Boolean) args[0];
    }
  }

  private void close() throws SQLException {
    boolean wasClosed = closed;
    closed = true;
    if (direct != null) {
      direct.close();
    } else if (session != null && !wasClosed) {
      session.noteRelease();
    }
  }

  /** Joins, and returns the connection for the current sender. The text may be null. */
  private Connection connect(Connection self, String sql) throws SQLException {
    Connections connections = transaction.connections;
    boolean isFirstBorrower = !connections.hasJoined(source);
    Connection joined = sql == null ? connections.join(source) : joinFor(sql);
    Loan loan = session == null ? direct : session.findLoan(joined);
    boolean isNew = loan == null || !loan.isAttached();
    Connection target = loan == null ? joined : loan.attach(joined, loan == direct ? self : joined);
    if (isNew) {
      connections.adoptSettings(source, loan, isFirstBorrower);
    }
    return target;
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
