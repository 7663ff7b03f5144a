package io.github.gaveltx.spring;

import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.jta.JtaTransaction;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.HashMap;
import java.util.Map;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.jdbc.CannotGetJdbcConnectionException;
import org.springframework.jdbc.datasource.ConnectionHandle;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.support.JdbcUtils;
import org.springframework.transaction.NestedTransactionNotSupportedException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionSynchronizationUtils;

/**
 * Lets a DataSourceTransactionManager on a resource work within gavel's transaction.
 *
 * <p>Such a manager applies its propagation only if it finds an active holder for its DataSource.
 * So each transaction binds a holder for each resource. With REQUIRED, the manager then joins. With
 * REQUIRES_NEW, it unbinds the holder, asks for a connection, and closes that after its outcome.
 * gavel's transaction is suspended from the request to the close.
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

  /** Returns a connection of a resource, which is separate if a manager begins its transaction. */
  static Connection getConnection(GavelJta jta, String bean, DataSource resource)
      throws SQLException {
    if (!isBeginning(jta, bean)) {
      return resource.getConnection();
    }
    Suspension suspension = new Suspension(jta);
    try {
      return resumeAtClose(resource.getConnection(), suspension);
    } catch (SQLException | RuntimeException | Error e) {
      suspension.resume();
      throw e;
    }
  }

  /** Spring switches the synchronizations off between a suspension and the end of a begin. */
  private static boolean isBeginning(GavelJta jta, String bean) {
    return !TransactionSynchronizationManager.isSynchronizationActive()
        && jta.getTransaction() != null
        && jta.getResource(OtherManagers.class) instanceof OtherManagers managers
        && managers.holders.containsKey(bean) && managers.holders.get(bean).isSuspended();
  }

  private static Connection resumeAtClose(Connection connection, Suspension suspension) {
    ProxyFactory proxy = new ProxyFactory(Connection.class, (MethodInterceptor) call -> {
      try {
        return call.proceed();
      } finally {
        if (call.getMethod().getName().equals("close")) {
          suspension.resume();
        }
      }
    });
    proxy.setTarget(connection);
    return (Connection) proxy.getProxy(OtherManagers.class.getClassLoader());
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
      return !TransactionSynchronizationManager.hasResource(key) && owner == Thread.currentThread();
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
