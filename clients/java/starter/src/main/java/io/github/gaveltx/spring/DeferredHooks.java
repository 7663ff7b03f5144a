package io.github.gaveltx.spring;

import io.github.gaveltx.jta.GavelJta;
import java.util.List;
import org.springframework.transaction.jta.JtaAfterCompletionSynchronization;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Hands Spring's hooks to a transaction that was begun through JTA. Spring would run {@code
 * afterCommit} when the outermost method returns, although the transaction can still roll back.
 */
record DeferredHooks(GavelJta jta) implements TransactionSynchronization {
  @Override
  public void beforeCompletion() {
    List<TransactionSynchronization> hooks =
        TransactionSynchronizationManager.getSynchronizations();
    jta.registerInterposedSynchronization(new JtaAfterCompletionSynchronization(hooks));
    TransactionSynchronizationManager.clearSynchronization();
    TransactionSynchronizationManager.initSynchronization();
  }
}
