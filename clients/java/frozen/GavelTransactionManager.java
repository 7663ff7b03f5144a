import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.HeuristicCompletionException;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.SmartTransactionObject;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Makes a transaction of Spring span several databases: TransactionTemplate, {@code @Transactional} and JdbcTemplate work
 * as with one. It is a file to copy.
 *
 * @deprecated This file is frozen, and gets no further changes. Use the Maven artifact
 *     io.github.gavel-tx:gavel-spring-boot-starter.
 */
@Deprecated
public final class GavelTransactionManager extends AbstractPlatformTransactionManager {
  private static final long serialVersionUID = 1;

  private final transient Gavel gavel;
  private final transient Map<String, DataSource> databases;

  /** Takes the databases by the names that the coordinator has for them. */
  public GavelTransactionManager(Gavel gavel, Map<String, DataSource> databases) {
    this.gavel = gavel;
    this.databases = databases;
  }

  /** An open transaction, with a connection to each database. */
  private static final class Open {
    Gavel.Transaction transaction;
    final Map<DataSource, Connection> connections = new LinkedHashMap<>();
    boolean rollbackOnly;
  }

  /** What Spring holds for each method: several can be in one open transaction. */
  private static final class Handle implements SmartTransactionObject {
    Open open;

    @Override
    public boolean isRollbackOnly() {
      return open != null && open.rollbackOnly;
    }

    @Override
    public void flush() {}
  }

  private static Open open(DefaultTransactionStatus status) {
    return ((Handle) status.getTransaction()).open;
  }

  @Override
  protected Object doGetTransaction() {
    Handle handle = new Handle();
    handle.open = (Open) TransactionSynchronizationManager.getResource(this);
    return handle;
  }

  @Override
  protected boolean isExistingTransaction(Object handle) {
    return ((Handle) handle).open != null;
  }

  @Override
  protected void doBegin(Object handle, TransactionDefinition definition) {
    Open open = new Open();
    int timeout = determineTimeout(definition) > 0 ? determineTimeout(definition) : 30;
    try {
      open.transaction = gavel.begin(Duration.ofSeconds(timeout), databases.keySet().toArray(new String[0]));
      for (Map.Entry<String, DataSource> entry : databases.entrySet()) {
        Connection connection = entry.getValue().getConnection();
        open.connections.put(entry.getValue(), connection);
        // The pool takes back what this sets: the isolation level, and whether it only reads.
        DataSourceUtils.prepareConnectionForTransaction(connection, definition);
        open.transaction.join(entry.getKey(), connection);
      }
    } catch (SQLException | RuntimeException e) {
      release(open);
      throw new CannotCreateTransactionException("no transaction has begun: " + e.getMessage(), e);
    }
    ((Handle) handle).open = open;
    bind(open);
  }

  /** Has JdbcTemplate, and all that asks DataSourceUtils, use the connections of a transaction. */
  private void bind(Open open) {
    TransactionSynchronizationManager.bindResource(this, open);
    open.connections.forEach((database, connection) ->
        TransactionSynchronizationManager.bindResource(database, new ConnectionHolder(connection)));
  }

  private void unbind(Open open) {
    if (TransactionSynchronizationManager.getResource(this) != open) return;
    TransactionSynchronizationManager.unbindResource(this);
    open.connections.keySet().forEach(TransactionSynchronizationManager::unbindResource);
  }

  @Override
  protected Object doSuspend(Object handle) {
    Open open = ((Handle) handle).open;
    ((Handle) handle).open = null;
    unbind(open);
    return open;
  }

  @Override
  protected void doResume(Object handle, Object suspended) {
    bind((Open) suspended);
  }

  @Override
  protected void doCommit(DefaultTransactionStatus status) {
    if (open(status).rollbackOnly) { // A hook before commit has set it. Spring then reports the rollback.
      doRollback(status);
      return;
    }
    try {
      open(status).transaction.commit();
    } catch (Gavel.AbortedException e) {
      throw new UnexpectedRollbackException(e.getMessage(), e);
    } catch (Gavel.HeuristicException e) {
      throw new HeuristicCompletionException(HeuristicCompletionException.STATE_MIXED, e);
    } catch (SQLException e) {
      throw new HeuristicCompletionException(HeuristicCompletionException.STATE_UNKNOWN, e);
    } finally {
      // On these connections, nothing would commit the work of a hook after commit.
      doCleanupAfterCompletion(status.getTransaction());
    }
  }

  @Override
  protected void doRollback(DefaultTransactionStatus status) {
    try {
      open(status).transaction.close();
    } catch (IllegalStateException e) {
      throw new HeuristicCompletionException(HeuristicCompletionException.STATE_MIXED, e.getCause());
    } finally {
      doCleanupAfterCompletion(status.getTransaction());
    }
  }

  @Override
  protected void doSetRollbackOnly(DefaultTransactionStatus status) {
    open(status).rollbackOnly = true;
  }

  @Override
  protected void doCleanupAfterCompletion(Object handle) {
    Open open = ((Handle) handle).open;
    unbind(open);
    release(open);
  }

  private void release(Open open) {
    try {
      if (open.transaction != null) open.transaction.close();
    } finally {
      for (Connection connection : open.connections.values()) {
        try {
          connection.close();
        } catch (SQLException e) {
          logger.warn("a connection could not be closed after its transaction", e);
        }
      }
    }
  }
}
