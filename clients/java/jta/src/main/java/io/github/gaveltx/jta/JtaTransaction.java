package io.github.gaveltx.jta;

import static jakarta.transaction.Status.STATUS_ACTIVE;
import static jakarta.transaction.Status.STATUS_COMMITTED;
import static jakarta.transaction.Status.STATUS_MARKED_ROLLBACK;
import static jakarta.transaction.Status.STATUS_PREPARING;
import static jakarta.transaction.Status.STATUS_ROLLEDBACK;
import static jakarta.transaction.Status.STATUS_ROLLING_BACK;
import static jakarta.transaction.Status.STATUS_UNKNOWN;

import io.github.gaveltx.GavelException;
import io.github.gaveltx.HeuristicException;
import io.github.gaveltx.InDoubtException;
import io.github.gaveltx.Message;
import io.github.gaveltx.Transaction;
import jakarta.transaction.HeuristicMixedException;
import jakarta.transaction.RollbackException;
import jakarta.transaction.Synchronization;
import jakarta.transaction.SystemException;
import java.sql.SQLException;
import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.function.Function;
import javax.transaction.xa.XAResource;

/**
 * A transaction of the client, with the status and the synchronizations of JTA.
 *
 * <pre>
 *   ACTIVE ── commit ──▶ PREPARING ──▶ COMMITTED, ROLLEDBACK or UNKNOWN
 *     ├─────── rollback ────────────────────┐
 *     ▼                                     ▼
 *   MARKED_ROLLBACK ── commit, rollback ──▶ ROLLING_BACK ──▶ ROLLEDBACK or UNKNOWN
 * </pre>
 *
 * After a timeout or a deadlock, the client frees the rows at once. The status then reads
 * MARKED_ROLLBACK until the application ends the transaction. No synchronization runs in the
 * background, because sessions of an ORM are not thread-safe.
 */
public final class JtaTransaction implements jakarta.transaction.Transaction {
  private static final String MARKED = "the transaction was marked rollback-only";

  final GavelJta manager;
  final Connections connections;
  final Map<Object, Object> resources = Collections.synchronizedMap(new HashMap<>());

  private final Transaction transaction;
  private final Synchronizations synchronizations = new Synchronizations();

  /** Guards the fields below while the transaction is open. It is never held during I/O. */
  private final Object lock = new Object();
  private volatile int status = STATUS_ACTIVE;
  /** The first error that has marked the transaction, or null. */
  private volatile Throwable rollbackCause;
  /** The thread that is in commit or rollback, or null. */
  private volatile Thread completer;
  private volatile boolean flushing;

  JtaTransaction(GavelJta manager, Transaction transaction) {
    this.manager = manager;
    this.transaction = transaction;
    this.connections = new Connections(this, transaction);
  }

  static <E extends Exception> E wrap(Function<String, E> type, Throwable cause) {
    E error = type.apply(cause.getMessage());
    error.initCause(cause);
    return error;
  }

  /** Returns the client's transaction, for example for its id. Do not commit or close it. */
  public Transaction unwrap() {
    return transaction;
  }

  /** Writes a message into the outbox of a resource. It is sent if the transaction commits. */
  public void publish(EnlistingDataSource source, Message message) throws SQLException {
    connections.join(source);
    transaction.publish(source.resource(), message);
  }

  @Override
  public int getStatus() {
    int now = status;
    return now == STATUS_ACTIVE && transaction.hasFailed() ? STATUS_MARKED_ROLLBACK : now;
  }

  /** Reports whether the application has marked the transaction. A timeout does not count. */
  public boolean isMarkedRollbackOnly() {
    return status == STATUS_MARKED_ROLLBACK;
  }

  @Override
  public void setRollbackOnly() {
    markRollbackOnly(null);
  }

  void markRollbackOnly(Throwable cause) {
    synchronized (lock) {
      if (status == STATUS_ROLLING_BACK || status == STATUS_ROLLEDBACK) {
        return;
      }
      checkOpen();
      status = STATUS_MARKED_ROLLBACK;
      if (rollbackCause == null) {
        rollbackCause = cause;
      }
    }
  }

  boolean isOpen() {
    return status == STATUS_ACTIVE || status == STATUS_MARKED_ROLLBACK;
  }

  private void checkOpen() {
    if (!isOpen()) {
      throw new IllegalStateException("the transaction is no longer active");
    }
  }

  /** Always throws, and marks the transaction rollback-only in case the caller goes on. */
  @Override
  public boolean enlistResource(XAResource resource) throws SystemException {
    SystemException refusal = new SystemException("XAResource " + resource.getClass().getName()
        + " cannot be enlisted, because the coordinator could not recover it: give gavel an "
        + "ordinary pool for a database, and send messages through gavel's outbox");
    markRollbackOnly(refusal);
    throw refusal;
  }

  /** Returns false, because no XAResource is ever enlisted. */
  @Override
  public boolean delistResource(XAResource resource, int flag) {
    checkOpen();
    return false;
  }

  @Override
  public void registerSynchronization(Synchronization synchronization) throws RollbackException {
    if (getStatus() == STATUS_MARKED_ROLLBACK) {
      throw new RollbackException(MARKED);
    }
    register(synchronization, false);
  }

  void register(Synchronization synchronization, boolean interposed) {
    synchronized (lock) {
      checkOpen();
      synchronizations.add(synchronization, interposed);
    }
  }

  /** Makes the pending beforeCompletion calls. A failed call marks the transaction. */
  private void flush() {
    flushing = true;
    JtaTransaction previous = manager.swap(this);
    try {
      while (getStatus() == STATUS_ACTIVE && synchronizations.hasPending()) {
        synchronizations.takePending().beforeCompletion();
      }
    } catch (Throwable e) { // Other JVM languages throw checked exceptions here too.
      markRollbackOnly(e);
    } finally {
      manager.swap(previous);
    }
  }

  /**
   * Reports whether a rollback on a connection waits for the end of the commit. After a failed
   * flush, Hibernate rolls back and then reads the stale entity for its error.
   */
  boolean deferRollback() {
    synchronized (lock) {
      boolean isDeferred = flushing && isOpen();
      if (isDeferred) {
        setRollbackOnly();
      }
      return isDeferred;
    }
  }

  /**
   * Commits. The cause of an exception is the error of the client or of a synchronization.
   *
   * @throws RollbackException if the transaction was rolled back
   * @throws HeuristicMixedException if the databases may disagree
   * @throws SystemException if the outcome is unknown. Do not repeat the work.
   */
  @Override
  public void commit() throws RollbackException, HeuristicMixedException, SystemException {
    if (!startCompletion()) {
      throw new RollbackException("the transaction was already rolled back");
    }
    try {
      do {
        flush();
      } while (!leaveOpenState());
      decideOutcome();
    } catch (InDoubtException e) {
      throw wrap(SystemException::new, e);
    } catch (HeuristicException e) {
      throw wrap(HeuristicMixedException::new, e);
    } catch (GavelException e) {
      status = STATUS_ROLLEDBACK;
      throw wrap(RollbackException::new, e);
    } finally {
      finishCompletion();
    }
  }

  /** Returns false if another thread has registered a synchronization since the flush. */
  private boolean leaveOpenState() {
    synchronized (lock) {
      if (getStatus() == STATUS_ACTIVE && synchronizations.hasPending()) {
        return false;
      }
      status = status == STATUS_ACTIVE ? STATUS_PREPARING : STATUS_ROLLING_BACK;
      return true;
    }
  }

  private void decideOutcome() throws GavelException, RollbackException {
    // The commit of a failed transaction rolls back, and throws the timeout or the deadlock.
    if (status == STATUS_PREPARING || rollbackCause == null && transaction.hasFailed()) {
      transaction.commit();
      status = STATUS_COMMITTED;
      return;
    }
    transaction.close();
    status = STATUS_ROLLEDBACK;
    throw rollbackCause == null
        ? new RollbackException(MARKED)
        : wrap(RollbackException::new, rollbackCause);
  }

  /**
   * Rolls back.
   *
   * @throws SystemException if changes may remain. The cause is a {@link HeuristicException}.
   */
  @Override
  public void rollback() throws SystemException {
    synchronized (lock) {
      setRollbackOnly(); // This also stops a commit that is still running its synchronizations.
      if (!startCompletion()) {
        return;
      }
      status = STATUS_ROLLING_BACK;
    }
    try {
      transaction.close();
      status = STATUS_ROLLEDBACK;
    } catch (HeuristicException e) {
      throw wrap(SystemException::new, e);
    } finally {
      finishCompletion();
    }
  }

  /** Returns false if the transaction has been rolled back. */
  private boolean startCompletion() {
    synchronized (lock) {
      if (status == STATUS_ROLLEDBACK) {
        return false;
      }
      if (completer != null) {
        throw new IllegalStateException("the transaction is already committing or rolling back");
      }
      checkOpen();
      completer = Thread.currentThread();
      return true;
    }
  }

  private void finishCompletion() {
    if (status != STATUS_COMMITTED && status != STATUS_ROLLEDBACK) {
      status = STATUS_UNKNOWN;
    }
    // The callbacks may use the pools, and begin their own transactions.
    JtaTransaction previous = manager.swap(null);
    synchronizations.runAfterCompletion(status);
    manager.swap(previous);
    completer = null;
  }

  boolean isCompletingOnThisThread() {
    return completer == Thread.currentThread();
  }

  /** Sets a savepoint in each database, including those that join later, and returns its handle. */
  public Object setSavepoint() throws SQLException {
    if (isMarkedRollbackOnly()) {
      throw new SQLException(MARKED, "25000");
    }
    return connections.setSavepoint();
  }

  /** Undoes the work since a savepoint, and a rollback-only mark. No ORM is notified. */
  public void rollbackToSavepoint(Object savepoint) throws SQLException {
    setRollbackOnly(); // If a step fails, only some databases have undone the work.
    connections.rollBackTo((Connections.Mark) savepoint);
    synchronized (lock) {
      if (isMarkedRollbackOnly() && rollbackCause == null && completer == null) {
        status = STATUS_ACTIVE;
      }
    }
  }

  /** Releases a savepoint. An error marks the transaction rollback-only. */
  public void releaseSavepoint(Object savepoint) throws SQLException {
    try {
      connections.release((Connections.Mark) savepoint);
    } catch (SQLException e) {
      setRollbackOnly();
      throw e;
    }
  }
}
