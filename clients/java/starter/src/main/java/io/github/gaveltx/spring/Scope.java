package io.github.gaveltx.spring;

import io.github.gaveltx.Part;
import io.github.gaveltx.ServiceCall;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.jta.JtaTransaction;
import jakarta.transaction.HeuristicMixedException;
import jakarta.transaction.InvalidTransactionException;
import jakarta.transaction.RollbackException;
import jakarta.transaction.Status;
import jakarta.transaction.Synchronization;
import jakarta.transaction.SystemException;
import java.sql.SQLException;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.HeuristicCompletionException;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.NestedTransactionNotSupportedException;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.TransactionSystemException;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** One JTA transaction, with the sessions and the exceptions of Spring. */
final class Scope {
  final JtaTransaction transaction;
  final Sessions sessions;
  /** The latest method directly below {@link GavelFilter}, or null. */
  TransactionStatus calledMethod;

  private final GavelJta jta;
  private boolean committing;
  private boolean ended;

  /** Creates the scope of the thread's transaction. */
  Scope(GavelJta jta, Sessions sessions) {
    this.jta = jta;
    this.transaction = jta.getTransaction();
    this.sessions = sessions;
  }

  /** Refuses a commit through JTA, which would skip Spring's hooks. */
  void reserveCommit() {
    jta.registerInterposedSynchronization(new Synchronization() {
      @Override
      public void beforeCompletion() {
        if (!committing) {
          throw new IllegalTransactionStateException(
              "Spring began this transaction, so only the end of the block may commit it");
        }
      }

      @Override
      public void afterCompletion(int status) {}
    });
  }

  void noteInnerMethod(TransactionStatus method) {
    if (!committing && (calledMethod == null || calledMethod.isCompleted())
        && jta.getResource(Part.class) != null) {
      calledMethod = method;
    }
  }

  boolean isCommitted() {
    return transaction.getStatus() == Status.STATUS_COMMITTED;
  }

  void resume() {
    try {
      jta.resume(transaction);
    } catch (InvalidTransactionException e) {
      throw new IllegalTransactionStateException(e.getMessage(), e);
    }
  }

  /** A savepoint, and the last call of a service before it. The call may be null. */
  private record Savepoint(Object databases, Object lastCall) {}

  Object createSavepoint() {
    if (!transaction.isMarkedRollbackOnly()) {
      sessions.flush();
    }
    try {
      return new Savepoint(transaction.setSavepoint(), jta.getResource(ServiceCall.class));
    } catch (SQLException e) {
      throw new CannotCreateTransactionException("could not set a savepoint: " + e.getMessage(), e);
    }
  }

  void rollBackTo(Object handle) {
    Savepoint savepoint = (Savepoint) handle;
    if (savepoint.lastCall() != jta.getResource(ServiceCall.class)) {
      transaction.setRollbackOnly();
      throw new NestedTransactionNotSupportedException(
          "a called service cannot roll back to the savepoint of NESTED, "
          + "so the whole transaction rolls back: make the call outside the NESTED block");
    }
    if (!sessions.surviveSavepointRollback()) {
      transaction.setRollbackOnly();
      throw new NestedTransactionNotSupportedException(
          "Hibernate cannot roll back to the savepoint of NESTED, "
          + "so the whole transaction rolls back: use REQUIRES_NEW with JPA");
    }
    try {
      transaction.rollbackToSavepoint(savepoint.databases());
    } catch (SQLException e) {
      throw new TransactionSystemException("could not end a savepoint: " + e.getMessage(), e);
    }
  }

  void release(Object savepoint) {
    try {
      transaction.releaseSavepoint(((Savepoint) savepoint).databases());
    } catch (SQLException e) {
      throw new TransactionSystemException("could not end a savepoint: " + e.getMessage(), e);
    }
  }

  void commit() {
    committing = true;
    try {
      transaction.commit();
    } catch (SystemException e) {
      throw translateHeuristic(HeuristicCompletionException.STATE_UNKNOWN, e);
    } catch (HeuristicMixedException e) {
      throw translateHeuristic(HeuristicCompletionException.STATE_MIXED, e);
    } catch (RollbackException e) {
      RuntimeException known =
          e.getCause() instanceof RuntimeException cause ? sessions.translate(cause) : null;
      throw known == null ? new UnexpectedRollbackException(e.getMessage(), e.getCause()) : known;
    } finally {
      leaveTransaction();
    }
  }

  /** Applications expect the client's exception as the direct cause. */
  private static HeuristicCompletionException translateHeuristic(int state, Exception fromJta) {
    return new HeuristicCompletionException(state, fromJta.getCause());
  }

  /** Rolls back, unless the transaction has ended. */
  void rollBack() {
    if (ended) {
      return;
    }
    try {
      if (!isCommitted() && transaction.getStatus() != Status.STATUS_UNKNOWN) {
        transaction.rollback();
      }
    } catch (SystemException e) {
      throw translateHeuristic(HeuristicCompletionException.STATE_MIXED, e);
    } finally {
      leaveTransaction();
    }
  }

  /** Hooks after the outcome run outside the transaction, and may begin their own. */
  private void leaveTransaction() {
    ended = true;
    jta.suspend();
    TransactionSynchronizationManager.setActualTransactionActive(false);
  }
}
