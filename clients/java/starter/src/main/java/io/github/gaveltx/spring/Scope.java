package io.github.gaveltx.spring;

import io.github.gaveltx.GavelException;
import io.github.gaveltx.HeuristicException;
import io.github.gaveltx.InDoubtException;
import io.github.gaveltx.Transaction;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.ReentrantLock;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.HeuristicCompletionException;
import org.springframework.transaction.NestedTransactionNotSupportedException;
import org.springframework.transaction.TransactionSystemException;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** One transaction of gavel, with what Spring has attached to it. */
final class Scope {
  final Transaction transaction;
  final Sessions sessions;
  boolean rollbackOnly;
  /** An error of the ORM after the decision to commit. */
  RuntimeException errorAfterCommit;

  private final DataSources dataSources;
  private final Map<String, Connection> joined = new ConcurrentHashMap<>();
  /** Held during a join. A connection may have been handed to another thread. */
  private final ReentrantLock joining = new ReentrantLock();
  /** The open savepoints, the outermost first. */
  private final List<Mark> marks = new ArrayList<>();
  /** The sessions run their work before commit. */
  private volatile boolean flushing;
  private boolean committed;
  private boolean ended;

  /** One savepoint at each database that has joined. */
  static final class Mark {
    private final Map<Connection, Savepoint> savepoints = new LinkedHashMap<>();
  }

  Scope(Transaction transaction, Sessions sessions, DataSources dataSources) {
    this.transaction = transaction;
    this.sessions = sessions;
    this.dataSources = dataSources;
  }

  boolean isCommitted() {
    return committed;
  }

  boolean isRollbackOnly() {
    return rollbackOnly || !ended && sessions.isRollbackOnly();
  }

  boolean isJoining() {
    return joining.isHeldByCurrentThread();
  }

  boolean hasJoined(DataSources.Resource resource) {
    return joined.containsKey(resource.name());
  }

  Connection join(DataSources.Resource resource) throws SQLException {
    joining.lock();
    try {
      Connection connection = joined.get(resource.name());
      if (connection == null) {
        connection = transaction.join(resource.name(), resource.pool());
        // All work at this database is younger than the open savepoints.
        for (Mark mark : marks) {
          mark.savepoints.put(connection, connection.setSavepoint());
        }
        joined.put(resource.name(), connection);
      }
      return connection;
    } finally {
      joining.unlock();
    }
  }

  void suspend() {
    TransactionSynchronizationManager.unbindResource(dataSources);
    sessions.unbind();
  }

  void resume() {
    TransactionSynchronizationManager.bindResource(dataSources, this);
    sessions.bind();
  }

  Mark createSavepoint() {
    if (rollbackOnly) {
      throw new CannotCreateTransactionException("the transaction is marked rollback-only");
    }
    sessions.flush();
    Mark mark = new Mark();
    try {
      for (Connection connection : joined.values()) {
        mark.savepoints.put(connection, connection.setSavepoint());
      }
    } catch (SQLException e) {
      throw new CannotCreateTransactionException("could not set a savepoint: " + e.getMessage(), e);
    }
    marks.add(mark);
    return mark;
  }

  void rollBackTo(Mark mark) {
    // If a step fails, only some databases have undone the nested work.
    rollbackOnly = true;
    if (!sessions.surviveSavepointRollback()) {
      throw new NestedTransactionNotSupportedException(
          "Hibernate cannot roll back to the savepoint of NESTED, "
          + "so the whole transaction rolls back: use REQUIRES_NEW with JPA");
    }
    forEach(mark, Connection::rollback);
    marks.subList(marks.indexOf(mark) + 1, marks.size()).clear();
    rollbackOnly = false;
  }

  void release(Mark mark) {
    try {
      forEach(mark, Connection::releaseSavepoint);
    } catch (TransactionSystemException e) {
      rollbackOnly = true;
      throw e;
    } finally {
      marks.remove(mark);
    }
  }

  private interface SavepointCall {
    void run(Connection connection, Savepoint savepoint) throws SQLException;
  }

  private static void forEach(Mark mark, SavepointCall call) {
    try {
      for (Map.Entry<Connection, Savepoint> at : mark.savepoints.entrySet()) {
        call.run(at.getKey(), at.getValue());
      }
    } catch (SQLException e) {
      throw new TransactionSystemException("could not end a savepoint: " + e.getMessage(), e);
    }
  }

  /**
   * Reports whether a rollback on a connection waits for the end of the commit. After a failed
   * flush, Hibernate rolls back and then reads the stale entity for its error.
   */
  boolean deferRollback() {
    rollbackOnly |= flushing;
    return flushing;
  }

  /** A hook before commit may have set the mark, and Spring would still commit. */
  private void checkNotRollbackOnly() {
    if (isRollbackOnly()) {
      throw new UnexpectedRollbackException("the transaction was marked rollback-only");
    }
  }

  void commit() {
    try {
      checkNotRollbackOnly();
      flushing = true;
      sessions.commit(this::decide);
    } catch (HeuristicCompletionException e) {
      end(false);
      throw e;
    } catch (RuntimeException e) {
      if (!committed) {
        rollBack();
        throw e;
      }
      // Spring would report a rollback to its synchronizations.
      errorAfterCommit = e;
      end(false);
      return;
    }
    leave();
  }

  private void decide() {
    checkNotRollbackOnly();
    flushing = false;
    try {
      transaction.commit();
      committed = true;
    } catch (InDoubtException e) {
      throw new HeuristicCompletionException(HeuristicCompletionException.STATE_UNKNOWN, e);
    } catch (HeuristicException e) {
      throw new HeuristicCompletionException(HeuristicCompletionException.STATE_MIXED, e);
    } catch (GavelException e) {
      throw new UnexpectedRollbackException(e.getMessage(), e);
    }
  }

  /** Rolls back, unless the transaction has ended. */
  void rollBack() {
    if (ended) {
      return;
    }
    boolean proven = false;
    try {
      transaction.close();
      proven = true;
    } catch (HeuristicException e) {
      throw new HeuristicCompletionException(HeuristicCompletionException.STATE_MIXED, e);
    } finally {
      end(proven);
    }
  }

  private void end(boolean rolledBack) {
    try {
      sessions.discard(rolledBack);
    } finally {
      leave();
    }
  }

  /** Hooks after the outcome run outside the transaction, and may begin their own. */
  private void leave() {
    ended = true;
    TransactionSynchronizationManager.unbindResourceIfPossible(dataSources);
    TransactionSynchronizationManager.setActualTransactionActive(false);
    sessions.unbind();
    sessions.leave();
  }
}
