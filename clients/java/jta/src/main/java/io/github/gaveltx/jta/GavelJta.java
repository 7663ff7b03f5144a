package io.github.gaveltx.jta;

import io.github.gaveltx.ExtendedOptions;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import io.github.gaveltx.Transaction;
import jakarta.transaction.HeuristicMixedException;
import jakarta.transaction.InvalidTransactionException;
import jakarta.transaction.NotSupportedException;
import jakarta.transaction.RollbackException;
import jakarta.transaction.Status;
import jakarta.transaction.Synchronization;
import jakarta.transaction.SystemException;
import jakarta.transaction.TransactionManager;
import jakarta.transaction.TransactionSynchronizationRegistry;
import jakarta.transaction.UserTransaction;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import javax.sql.DataSource;

/**
 * A JTA transaction manager. An application has one instance, which its threads share.
 *
 * <pre>{@code
 * GavelJta jta = new GavelJta(gavel);
 * DataSource a = jta.dataSource("bank_a", poolA);
 * DataSource b = jta.dataSource("bank_b", poolB);
 * }</pre>
 *
 * A thread keeps its transaction until it calls commit, rollback or suspend here. After a timeout
 * or a rollback by another thread, its statements therefore fail instead of committing alone.
 */
public final class GavelJta
    implements TransactionManager, UserTransaction, TransactionSynchronizationRegistry,
        AutoCloseable {
  private static final String IN_TRANSACTION =
      "this thread already has a transaction: end or suspend it first";

  private final Supplier<Gavel> gavel;
  private final ExtendedOptions defaults;
  private final Map<String, EnlistingDataSource> sources = new ConcurrentHashMap<>();
  private final ThreadLocal<JtaTransaction> current = new ThreadLocal<>();
  private final ThreadLocal<Duration> timeout = new ThreadLocal<>();
  /** The client of a constructor. It is null if a supplier owns the client. */
  private Gavel owned;

  /** Creates a manager whose transactions time out after 30 s. */
  public GavelJta(Gavel gavel) {
    this(gavel, Options.over());
  }

  /** Creates a manager whose transactions have these options. It does not retry. */
  public GavelJta(Gavel gavel, Options defaults) {
    this(() -> gavel, defaults);
    this.owned = gavel;
  }

  /** Asks for the client at each begin, for a container that creates the pools first. */
  public GavelJta(Supplier<Gavel> gavel, Options defaults) {
    this(gavel, ExtendedOptions.of(defaults));
  }

  /** Also takes a default level. It throws an IllegalArgumentException for an idempotency key. */
  public GavelJta(Supplier<Gavel> gavel, ExtendedOptions defaults) {
    if (defaults.hasIdempotencyKey()) {
      throw new IllegalArgumentException("an idempotency key belongs to one transaction: "
          + "call begin(options) instead of setting the key in the defaults");
    }
    this.gavel = gavel;
    this.defaults = defaults;
  }

  /**
   * Returns a DataSource whose connections join the thread's transaction.
   *
   * @param resource is the coordinator's name for the database
   * @param pool is an ordinary pool, without XA. The caller closes it. It may route between a
   *     primary and its replicas. For a router over several databases, wrap each of its pools.
   */
  public EnlistingDataSource dataSource(String resource, DataSource pool) {
    EnlistingDataSource source = new EnlistingDataSource(this, resource, pool);
    sources.put(resource, source);
    return source;
  }

  /**
   * Returns the latest result of {@link #dataSource(String, DataSource)} for a resource.
   *
   * @throws IllegalArgumentException if the resource has no DataSource
   */
  public EnlistingDataSource dataSource(String resource) {
    EnlistingDataSource source = sources.get(resource);
    if (source == null) {
      throw new IllegalArgumentException("resource must be one of "
          + new TreeSet<>(sources.keySet()) + " (got " + resource + ")");
    }
    return source;
  }

  /**
   * Wraps a connection that belongs to no resource. Its statements would commit alone, so within a
   * transaction they fail with the message. A wrapper around an enlisted connection still works.
   */
  public Connection guard(Connection connection, String message) {
    JtaTransaction transaction = current.get();
    // A resource may take its connections from a guarded pool.
    return transaction != null && transaction.connections.isJoining()
        ? connection
        : OutsideConnection.of(connection, this, message);
  }

  @Override
  public void begin() throws NotSupportedException, SystemException {
    if (current.get() != null) {
      throw new NotSupportedException(IN_TRANSACTION);
    }
    try {
      Duration own = timeout.get();
      begin(own == null ? defaults : defaults.withTimeout(own));
    } catch (SQLException e) {
      throw JtaTransaction.wrap(SystemException::new, e);
    }
  }

  /**
   * Begins the thread's transaction with its own options. If its global isolation uses snapshots,
   * the named pools join at once. The names default to this manager's PostgreSQL resources.
   *
   * @throws SQLException as {@link Gavel#begin(ExtendedOptions)} and {@link Transaction#joinAll}
   *     do. The thread then has no transaction.
   * @throws IllegalStateException if the thread already has a transaction
   */
  public void begin(ExtendedOptions options) throws SQLException {
    checkNoTransaction();
    Gavel client = gavel.get();
    if (!client.usesSnapshots(options)) {
      bind(client.begin(options));
      return;
    }
    Options base = options.base();
    List<String> names = base.resources().isEmpty() ? listPostgres() : base.resources();
    Transaction transaction = client.begin(options.withBase(new Options(names, base.timeout(),
        base.isolation(), base.readOnly(), base.retries(), base.globalIsolation())));
    try {
      bind(transaction).connections
          .joinAll(names.stream().map(sources::get).filter(Objects::nonNull).toList());
    } catch (SQLException | RuntimeException | Error e) {
      suspend();
      transaction.close();
      throw e;
    }
  }

  private List<String> listPostgres() throws SQLException {
    List<String> names = new ArrayList<>();
    for (EnlistingDataSource source : sources.values()) {
      if (!source.isMysql()) {
        names.add(source.resource());
      }
    }
    return names;
  }

  /**
   * Makes an open transaction of the client the thread's transaction. End it through this manager,
   * which runs the synchronizations.
   *
   * @throws IllegalStateException if the thread already has a transaction
   */
  public JtaTransaction bind(Transaction transaction) {
    checkNoTransaction();
    JtaTransaction bound = new JtaTransaction(this, Objects.requireNonNull(transaction));
    current.set(bound);
    return bound;
  }

  /** Calls {@link JtaTransaction#commit}, and leaves the thread without a transaction. */
  @Override
  public void commit() throws RollbackException, HeuristicMixedException, SystemException {
    JtaTransaction transaction = requireTransaction();
    try {
      transaction.commit();
    } finally {
      unbindTransaction(transaction);
    }
  }

  @Override
  public void rollback() throws SystemException {
    JtaTransaction transaction = requireTransaction();
    try {
      transaction.rollback();
    } finally {
      unbindTransaction(transaction);
    }
  }

  /** If a synchronization has made the call, its later statements must not commit alone. */
  private void unbindTransaction(JtaTransaction transaction) {
    if (!transaction.isCompletingOnThisThread()) {
      suspend();
    }
  }

  @Override
  public JtaTransaction getTransaction() {
    return current.get();
  }

  @Override
  public JtaTransaction suspend() {
    return swap(null);
  }

  /** Also accepts null, which {@link #suspend} returns for a thread without a transaction. */
  @Override
  public void resume(jakarta.transaction.Transaction suspended) throws InvalidTransactionException {
    checkNoTransaction();
    if (suspended instanceof JtaTransaction transaction && transaction.manager == this) {
      current.set(transaction);
    } else if (suspended != null) {
      throw new InvalidTransactionException(suspended + " belongs to another transaction manager");
    }
  }

  /** Sets the thread's transaction, and returns the previous one. Either may be null. */
  JtaTransaction swap(JtaTransaction next) {
    JtaTransaction previous = current.get();
    current.set(next);
    return previous;
  }

  @Override
  public void setTransactionTimeout(int seconds) throws SystemException {
    try {
      timeout.set(
          seconds == 0 ? null : defaults.base().withTimeout(Duration.ofSeconds(seconds)).timeout());
    } catch (IllegalArgumentException e) {
      throw JtaTransaction.wrap(SystemException::new, e);
    }
  }

  @Override
  public int getStatus() {
    JtaTransaction transaction = current.get();
    return transaction == null ? Status.STATUS_NO_TRANSACTION : transaction.getStatus();
  }

  @Override
  public int getTransactionStatus() {
    return getStatus();
  }

  @Override
  public void setRollbackOnly() {
    requireTransaction().setRollbackOnly();
  }

  @Override
  public boolean getRollbackOnly() {
    return requireTransaction().getStatus() == Status.STATUS_MARKED_ROLLBACK;
  }

  @Override
  public Object getTransactionKey() {
    return current.get();
  }

  @Override
  public void putResource(Object key, Object value) {
    requireTransaction().resources.put(Objects.requireNonNull(key, "key"), value);
  }

  @Override
  public Object getResource(Object key) {
    return requireTransaction().resources.get(Objects.requireNonNull(key, "key"));
  }

  @Override
  public void registerInterposedSynchronization(Synchronization synchronization) {
    requireTransaction().register(synchronization, true);
  }

  /**
   * Ends this manager's threads, and calls {@link Gavel#close}, unless the client comes from a
   * supplier. The pools stay open.
   */
  @Override
  public void close() {
    sources.values().forEach(source -> source.routes.interruptProbes());
    if (owned != null) {
      owned.close();
    }
  }

  private JtaTransaction requireTransaction() {
    JtaTransaction transaction = current.get();
    if (transaction == null) {
      throw new IllegalStateException("this thread has no transaction: call begin first");
    }
    return transaction;
  }

  private void checkNoTransaction() {
    if (current.get() != null) {
      throw new IllegalStateException(IN_TRANSACTION);
    }
  }
}
