package io.github.gaveltx.spring;

import io.github.gaveltx.AbortedException;
import io.github.gaveltx.CommittedException;
import io.github.gaveltx.ExtendedOptions;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import org.springframework.dao.ConcurrencyFailureException;
import org.springframework.dao.DataAccessException;
import org.springframework.dao.DataIntegrityViolationException;
import org.springframework.jdbc.support.SQLExceptionSubclassTranslator;
import org.springframework.jdbc.support.SQLExceptionTranslator;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.TransactionTimedOutException;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.TransactionCallback;

/**
 * The transaction manager over all resources. It wraps Spring's base class, whose final {@code
 * commit} would throw the error of a hook after commit as if the transaction had failed.
 */
public class GavelTransactionManager implements PlatformTransactionManager {
  private final Workflow workflow;
  private final BoundConnections connections;
  private final SQLExceptionTranslator translator = new SQLExceptionSubclassTranslator();

  GavelTransactionManager(Workflow workflow, BoundConnections connections) {
    this.workflow = workflow;
    this.connections = connections;
  }

  /**
   * Runs work in a new transaction with the options, which can have an idempotency key and retries.
   * {@code @Transactional} methods in the work join that transaction, so their timeouts do not
   * apply. Any exception of the work causes a rollback. The commit throws as {@link #commit} does.
   *
   * @return the result after the commit. If the idempotency key has already committed, the work
   *     does not run, and the result is null.
   * @throws IllegalTransactionStateException if the thread already has a transaction
   * @throws CannotCreateTransactionException if the begin fails, as for a key with another body
   */
  public <T> T execute(ExtendedOptions options, TransactionCallback<T> work) {
    return Gavel.retry(options.base().retries(), () -> executeOnce(options, work));
  }

  /** Calls {@link #execute(ExtendedOptions, TransactionCallback)} without an idempotency key. */
  public <T> T execute(Options options, TransactionCallback<T> work) {
    return execute(ExtendedOptions.of(options), work);
  }

  private <T> T executeOnce(ExtendedOptions options, TransactionCallback<T> work) {
    try {
      return new Workflow.OptionsTemplate(this, options).execute(work);
    } catch (Workflow.KeyHasCommitted e) {
      return null;
    }
  }

  @Override
  public TransactionStatus getTransaction(TransactionDefinition definition) {
    if (definition != null) {
      workflow.checkParticipation(definition);
    }
    TransactionStatus status = workflow.getTransaction(definition);
    workflow.enterMethod((DefaultTransactionStatus) status);
    connections.enterMethod(status);
    return status;
  }

  /**
   * Commits. Nothing remains after an exception, except after an {@link AfterCommitException} or a
   * HeuristicCompletionException. The latter has STATE_UNKNOWN if the outcome is unknown.
   */
  @Override
  public void commit(TransactionStatus status) {
    connections.leaveMethod(status, () -> commitAndTranslate(status));
  }

  private void commitAndTranslate(TransactionStatus status) {
    Scope scope = status.isNewTransaction() && !status.isCompleted()
        ? Workflow.scope((DefaultTransactionStatus) status)
        : null;
    try {
      workflow.leaveMethod((DefaultTransactionStatus) status);
      workflow.commit(status);
    } catch (RuntimeException | Error e) {
      if (scope != null && scope.isCommitted()) {
        throw new AfterCommitException(new CommittedException(scope.transaction.unwrap().id(), e));
      }
      if (e instanceof UnexpectedRollbackException rollback) {
        throw translateRollback(rollback);
      }
      throw e;
    }
  }

  /** Picks the classes that Spring's own managers throw, which retries and handlers look for. */
  private RuntimeException translateRollback(UnexpectedRollbackException rollback) {
    if (!(rollback.getCause() instanceof AbortedException aborted)) {
      return rollback;
    }
    if (aborted.isTimeout()) {
      return new TransactionTimedOutException(aborted.getMessage(), aborted);
    }
    DataAccessException known = translator.translate("commit", null, aborted);
    return known instanceof ConcurrencyFailureException
        || known instanceof DataIntegrityViolationException ? known : rollback;
  }

  @Override
  public void rollback(TransactionStatus status) {
    connections.leaveMethod(status, () -> workflow.rollback(status));
  }
}
