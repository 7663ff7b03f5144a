package io.github.gaveltx.spring;

import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.jta.JtaTransaction;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.util.HashMap;
import java.util.Map;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.jdbc.CannotGetJdbcConnectionException;
import org.springframework.jdbc.datasource.ConnectionHandle;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.support.JdbcUtils;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.NestedTransactionNotSupportedException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionSynchronizationUtils;

/**
 * Lets a DataSourceTransactionManager on a resource work within gavel's transaction.
 *
 * <p>Such a manager applies its propagation only if it finds an active holder for its DataSource.
 * So each transaction binds a holder for each resource. With REQUIRED, the manager then joins. With
 * REQUIRES_NEW and NOT_SUPPORTED, it unbinds the holder, and Spring then gets separate connections.
 * The other resources stay in gavel's transaction, as they would under their own managers.
 */
final class OtherManagers implements TransactionSynchronization {
  private final GavelJta jta;
  private final JtaTransaction transaction;
  private final Map<String, Holder> holders = new HashMap<>();

  private OtherManagers(GavelJta jta) {
    this.jta = jta;
    this.transaction = jta.getTransaction();
  }

  /** Binds holders until the thread's synchronizations end. Takes the resources by bean name. */
  static void register(GavelJta jta, Map<String, DataSource> resources) {
    OtherManagers managers = new OtherManagers(jta);
    resources.forEach(
        (bean, source) -> managers.holders.put(bean, managers.new Holder(new Handle(source))));
    jta.putResource(OtherManagers.class, managers);
    TransactionSynchronizationManager.registerSynchronization(managers);
    managers.resume();
  }

  private static Map<String, Holder> findHolders(GavelJta jta) {
    return jta.getTransaction() != null
        && jta.getResource(OtherManagers.class) instanceof OtherManagers managers
        ? managers.holders
        : Map.of();
  }

  /** Refuses a method whose writes would be in the transaction at only some databases. */
  static void checkNoneSuspended(GavelJta jta) {
    findHolders(jta).forEach((bean, holder) -> {
      if (holder.isSuspended()) {
        throw new IllegalTransactionStateException("a second transaction manager has suspended "
            + "the transaction at " + bean + ", so this method cannot join: use gavel's "
            + "transaction manager for the enclosing REQUIRES_NEW or NOT_SUPPORTED");
      }
    });
  }

  /** Returns a connection of a resource, which is separate if a manager has suspended it. */
  static Connection getConnection(GavelJta jta, String bean, DataSource resource)
      throws SQLException {
    Holder holder = findHolders(jta).get(bean);
    return holder != null && holder.isSuspended() && isRequestOfSpring()
        ? ((DataSource) wrapSeparate(jta, jta.getTransaction(), DataSource.class, resource))
            .getConnection()
        : resource.getConnection();
  }

  /**
   * Spring switches the synchronizations off while a manager begins. Later, only the stack tells a
   * JdbcTemplate from a session of Hibernate that flushes the changes of gavel's transaction.
   */
  private static boolean isRequestOfSpring() {
    return !TransactionSynchronizationManager.isSynchronizationActive()
        || StackWalker.getInstance().walk(frames ->
            frames.anyMatch(frame -> frame.getClassName().equals(DataSourceUtils.class.getName())));
  }

  /** Makes each call outside one transaction. Other transactions still refuse the statements. */
  private static Object wrapSeparate(
      GavelJta jta, JtaTransaction outer, Class<?> type, Object target) {
    ProxyFactory proxy = new ProxyFactory(type, (MethodInterceptor) call -> {
      JtaTransaction suspended = jta.getTransaction() == outer ? jta.suspend() : null;
      try {
        Class<?> result = call.getMethod().getReturnType();
        return result == Connection.class || Statement.class.isAssignableFrom(result)
            ? wrapSeparate(jta, outer, result, call.proceed())
            : call.proceed();
      } finally {
        if (suspended != null) {
          jta.resume(suspended);
        }
      }
    });
    proxy.setTarget(target);
    return proxy.getProxy(OtherManagers.class.getClassLoader());
  }

  @Override
  public void resume() {
    holders.values().forEach(Holder::bindIfFree);
  }

  @Override
  public void beforeCompletion() {
    holders.values().forEach(Holder::unbind);
    holders.values().forEach(holder -> JdbcUtils.closeConnection(holder.handle.connection));
  }

  /** Takes its connection at the first use. */
  private static final class Handle implements ConnectionHandle {
    private final DataSource source;
    private Connection connection;

    Handle(DataSource source) {
      this.source = source;
    }

    @Override
    public Connection getConnection() {
      try {
        connection = connection == null ? source.getConnection() : connection;
        return connection;
      } catch (SQLException e) {
        throw new CannotGetJdbcConnectionException(e.getMessage(), e);
      }
    }
  }

  final class Holder extends ConnectionHolder {
    private final Handle handle;
    private final Object key;
    /** The thread that has this holder, even if a manager has suspended it, or null. */
    private Thread owner;

    private Holder(Handle handle) {
      super(handle);
      this.handle = handle;
      this.key = TransactionSynchronizationUtils.unwrapResourceIfNecessary(handle.source);
      setSynchronizedWithTransaction(true);
      setTransactionActive(true);
    }

    void bindIfFree() {
      if (!TransactionSynchronizationManager.hasResource(key)) {
        TransactionSynchronizationManager.bindResource(key, this);
        owner = Thread.currentThread();
      }
    }

    void unbind() {
      if (TransactionSynchronizationManager.getResource(key) == this) {
        TransactionSynchronizationManager.unbindResource(key);
      }
      owner = null;
    }

    boolean isSuspended() {
      return TransactionSynchronizationManager.getResource(key) != this
          && owner == Thread.currentThread();
    }

    /**
     * Spring drops a void holder. This holder must not serve another transaction, and yields to the
     * holder of a JpaTransactionManager that joins through JTA.
     */
    @Override
    public boolean isVoid() {
      if (jta.getTransaction() != transaction
          || TransactionSynchronizationManager.getResourceMap().getOrDefault(key, this) != this) {
        owner = null;
      }
      return owner == null;
    }

    @Override
    public void setRollbackOnly() {
      transaction.setRollbackOnly();
    }

    @Override
    public boolean isRollbackOnly() {
      return transaction.isMarkedRollbackOnly();
    }

    @Override
    public Savepoint createSavepoint() {
      throw new NestedTransactionNotSupportedException("NESTED of a second transaction manager "
          + "would roll back only one database: use gavel's transaction manager");
    }
  }
}
